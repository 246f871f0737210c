import { expect } from 'chai';
import { EtcdError } from '../../../../src/api/etcd/errors.ts';
import { PacedSender, Pacer } from '../../../../src/api/etcd/paced-sender.ts';
import { yieldToEventLoop } from '../../../../src/ports/clock.ts';
import { advance, now, simulated, simulation } from '../../../shared/simulated.ts';

/** A sender whose client is full after each write, until it reads. */
class Fixture {
  readonly log: string[] = [];
  isFull = false;
  drains = 0;
  cancel = () => {};
  #onDrain = () => {};
  readonly sender: PacedSender<string>;

  constructor(pacer = new Pacer(simulation().main.clock)) {
    const onDrain = () => {
      this.drains += 1;
    };
    const listener = { onDrain, onClose: () => void this.log.push('closed') };
    this.sender = new PacedSender<string>(this, listener, pacer);
    this.sender.sendPaced(this.#writeChunks());
  }

  *#writeChunks() {
    for (const chunk of ['chunk 1', 'chunk 2']) {
      this.send(chunk);
      yield;
    }
  }

  send(message: string): void {
    this.log.push(message);
    this.isFull = true;
  }

  end(error?: EtcdError): void {
    this.log.push(`end: ${error?.message}`);
  }

  onDrain(listener: () => void): void {
    this.#onDrain = listener;
  }

  onCancelled(listener: () => void): () => void {
    this.cancel = listener;
    return () => {};
  }

  settle(): Promise<void> {
    return advance(10);
  }

  async read(): Promise<void> {
    this.isFull = false;
    this.#onDrain();
    await this.settle();
  }
}

describe(
  'a paced message on an etcd stream',
  simulated(() => {
    it('each chunk waits for the client, and later messages and the status wait for the last chunk', async () => {
      const fixture = new Fixture();
      fixture.sender.send('later');
      fixture.sender.end(new EtcdError('UNAVAILABLE', 'stopped'));
      await fixture.settle();
      expect(fixture.log).to.deep.equal(['chunk 1']);
      await fixture.read();
      expect(fixture.log).to.deep.equal(['chunk 1', 'chunk 2']);
      await fixture.read();
      expect(fixture.log.slice(2)).to.deep.equal(['later', 'end: stopped']);
      expect(fixture.sender.pending).to.equal(undefined);
    });

    it('the stream of a client that stops reading is ended after 30 seconds', async () => {
      const { sender, log } = new Fixture();
      const startedAt = now();
      await sender.pending;
      expect(now() - startedAt).to.be.closeTo(30_000, 5);
      expect(log).to.deep.equal([
        'chunk 1',
        'end: the client has not read a large message for 30000 ms',
        'closed',
      ]);
    });

    it('all streams together write one chunk per event-loop iteration', async () => {
      const pacer = new Pacer(simulation().main.clock);
      const fixtures = Array.from({ length: 5 }, () => new Fixture(pacer));
      const chunkCount = () => fixtures.flatMap(({ log }) => log).length;
      for (let previous = 0; previous < fixtures.length; previous = chunkCount()) {
        await yieldToEventLoop(pacer.clock);
        expect(chunkCount() - previous).to.be.at.most(1);
      }
      for (const fixture of fixtures) fixture.cancel();
      await Promise.all(fixtures.map(({ sender }) => sender.pending));
    });

    it('a client that reads each chunk in time is never ended, and is told once when all are written', async () => {
      const fixture = new Fixture();
      fixture.sender.send('later');
      for (const _ of ['chunk 1', 'chunk 2']) {
        await advance(20_000);
        expect([fixture.drains, fixture.sender.isFull]).to.deep.equal([0, true]);
        await fixture.read();
      }
      expect([fixture.drains, fixture.sender.isFull]).to.deep.equal([1, true]);
      await fixture.read();
      expect([fixture.drains, fixture.sender.isFull]).to.deep.equal([2, false]);
      await advance(60_000);
      expect(fixture.log).to.deep.equal(['chunk 1', 'chunk 2', 'later']);
    });

    it('a step that throws ends the stream, which closes only once', async () => {
      const fixture = new Fixture();
      fixture.send = () => {
        throw new Error('bug');
      };
      await fixture.settle();
      fixture.cancel();
      expect(fixture.log).to.deep.equal(['end: internal error: bug', 'closed']);
    });

    it('no further chunk is encoded after the client cancels', async () => {
      const fixture = new Fixture();
      await fixture.settle();
      fixture.cancel();
      await fixture.sender.pending;
      expect(fixture.log).to.deep.equal(['chunk 1', 'closed']);
    });
  }),
);
