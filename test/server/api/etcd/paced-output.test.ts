import { expect } from 'chai';
import { EtcdError } from '../../../../server/api/etcd/errors.ts';
import { JsonServer } from '../../../../server/api/etcd/json.ts';
import { yieldToEventLoop } from '../../../../src/ports/clock.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestHost } from '../../net/test-host.ts';
import type { Any } from './scripted-node.ts';
import { RecordingExchange, ScriptedMethods } from './scripted-port.ts';

const MIB = 1_048_576;

/** A watch stream that sends a paced message of two chunks. Each of them fills it until the client reads. */
class Fixture {
  readonly host = new TestHost();
  readonly methods = new ScriptedMethods();
  readonly exchange: RecordingExchange;
  readonly call: Any;

  constructor(chunks: Iterable<string> = ['chunk 1,', 'chunk 2,']) {
    const connection = this.host.connect();
    this.exchange = new RecordingExchange(connection.flow, 0);
    const server = new JsonServer({} as Any, this.methods.endpoints, this.methods as Any, {} as Any);
    server.serve(
      this.exchange,
      new Map(Object.entries({ ':method': 'POST', ':path': '/v3/watch' })),
      connection,
    );
    this.call = this.methods.call;
    this.call.sendPaced(this.#write(chunks));
  }

  *#write(chunks: Iterable<string>): Generator<void> {
    for (const chunk of chunks) {
      this.exchange.write(Buffer.from(chunk));
      this.exchange.addUnread(MIB);
      yield;
    }
  }

  async wait(milliseconds: number): Promise<void> {
    await advance(10);
    this.host.flowControl.sweep(milliseconds);
    this.call.sweep(0);
  }

  async read(): Promise<void> {
    this.exchange.addUnread(-this.exchange.unreadBytes);
    this.call.handleDrain();
    await advance(10);
  }
}

describe(
  'a paced message on an etcd stream',
  simulated(() => {
    it('each chunk waits for the client, and later messages and the status wait for the last chunk', async () => {
      const fixture = new Fixture();
      const { call, exchange } = fixture;
      call.send({ watchId: 1 });
      call.end(new EtcdError('UNAVAILABLE', 'stopped'));
      await advance(10);
      expect(exchange.text).to.equal('chunk 1,');
      await fixture.read();
      expect(exchange.text).to.equal('chunk 1,chunk 2,');
      await fixture.read();
      expect(exchange.summary).to.match(/ended chunk 1,chunk 2,\{"result":\{"watch_id":"1"\}\}\n.*"stopped"/);
    });

    it('the stream of a client that stops reading is ended after 30 seconds, and its watches wait until then', async () => {
      const fixture = new Fixture();
      await fixture.wait(30_000);
      expect(fixture.call).to.include({ isFinished: false, isStalled: false });
      await fixture.wait(1);
      await advance(10);
      expect(fixture.exchange.text).to.match(/^chunk 1,\{.*has not read a large message for 30000 ms/);
      expect(fixture.methods.events).to.deep.equal(['cancel']);
    });

    it('all streams together write one chunk per event-loop iteration', async () => {
      const fixtures = Array.from({ length: 5 }, () => new Fixture());
      const chunkCount = () => fixtures.flatMap(({ exchange }) => exchange.chunks).length;
      for (let previous = 0; previous < fixtures.length; previous = chunkCount()) {
        await yieldToEventLoop((fixtures[0] as Fixture).host.clock);
        expect(chunkCount() - previous).to.be.at.most(1);
      }
    });

    it('a client that reads each chunk in time is never ended, and is told once when all are written', async () => {
      const fixture = new Fixture();
      for (const _ of ['chunk 1', 'chunk 2']) {
        await fixture.wait(20_000);
        expect([fixture.methods.events, fixture.call.isFull]).to.deep.equal([[], true]);
        await fixture.read();
      }
      await fixture.wait(60_000);
      expect([fixture.methods.events, fixture.call.isFull]).to.deep.equal([['drain'], false]);
    });

    it('a step that throws ends the stream', async () => {
      const { exchange, methods } = new Fixture([undefined as Any]);
      await advance(10);
      expect(exchange.summary).to.match(/^500 ended .*internal error/);
      expect(methods.events).to.deep.equal(['cancel']);
    });

    it('no further chunk is encoded after the client cancels', async () => {
      const fixture = new Fixture();
      await advance(10);
      fixture.call.handleCancel();
      await fixture.read();
      expect(fixture.exchange.text).to.equal('chunk 1,');
    });
  }),
);
