import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect } from 'chai';
import { EtcdError } from '../../../../src/api/etcd/errors.ts';
import { PacedSender } from '../../../../src/api/etcd/paced-sender.ts';

/** A sender whose client is full after each write, until it reads. */
class Fixture {
  readonly log: string[] = [];
  isFull = false;
  cancel = () => {};
  #onDrain = () => {};
  readonly sender: PacedSender<string>;

  constructor(stallTimeoutMs?: number) {
    const listener = { onDrain: () => {}, onClose: () => void this.log.push('closed') };
    this.sender = new PacedSender<string>(this, listener, stallTimeoutMs);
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

  async settle(): Promise<void> {
    for (let count = 0; count < 5; count += 1) await nextIteration();
  }

  async read(): Promise<void> {
    this.isFull = false;
    this.#onDrain();
    await this.settle();
  }
}

describe('a paced message on an etcd stream', () => {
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

  it('the stream of a client that stops reading is ended', async () => {
    const { sender, log } = new Fixture(1);
    await sender.pending;
    expect(log).to.deep.equal(['chunk 1', 'end: the client has not read a large message for 1 ms', 'closed']);
  });

  it('all streams together write one chunk per event-loop iteration', async () => {
    const fixtures = Array.from({ length: 5 }, () => new Fixture());
    const chunkCount = () => fixtures.flatMap(({ log }) => log).length;
    for (let previous = 0; previous < fixtures.length; previous = chunkCount()) {
      await nextIteration();
      expect(chunkCount() - previous).to.be.at.most(1);
    }
    for (const fixture of fixtures) fixture.cancel();
    await Promise.all(fixtures.map(({ sender }) => sender.pending));
  });

  it('no further chunk is encoded after the client cancels', async () => {
    const fixture = new Fixture();
    await fixture.settle();
    fixture.cancel();
    await fixture.sender.pending;
    expect(fixture.log).to.deep.equal(['chunk 1', 'closed']);
  });
});
