import { expect } from 'chai';
import { addEventsListener } from '../../../../server/ports/events.ts';
import { IncomingSnapshot } from '../../../../server/replica/snapshots/incoming-snapshot.ts';
import { FutureFormatError, OutdatedVersionError } from '../../../../server/state/command-levels.ts';
import { Rng } from '../../../../sim/core/rng.ts';
import type { Position } from '../../../../src/raft/log.ts';
import type { InstallSnapshot } from '../../../../src/raft/messages.ts';
import { FakeNode } from '../fake-node.ts';

/** A follower that receives snapshots whose last line is `.`. */
class ReceivingNode extends FakeNode {
  readonly incoming: IncomingSnapshot;
  readonly acks: number[] = [];
  readonly saves: (() => void)[] = [];
  readonly installed: string[] = [];
  text = '';
  bytesPerCharacter = 1;
  starts = 0;
  discards = 0;
  appendError: Error | undefined;

  constructor() {
    super();
    const receive = (position: Position, hash: string) => {
      if (this.storage.isFull) return undefined;
      this.starts += 1;
      this.text = '';
      const append = (lines: readonly string[]) => {
        if (this.appendError) throw this.appendError;
        this.text += lines.join('');
        receiver.size = this.text.length;
        if (lines.at(-1) === '.') receiver.header = {};
        receiver.stateBytes = this.text.length * this.bytesPerCharacter;
        return !this.storage.isFull;
      };
      const receiver = {
        position,
        hash,
        size: 0,
        isSaving: false,
        header: undefined as unknown,
        stateBytes: 0,
        append,
      };
      return receiver;
    };
    const save = (receiver: { isSaving: boolean }, done: () => void) => {
      receiver.isSaving = true;
      this.saves.push(done);
    };
    Object.assign(this.storage, { snapshots: { receive, save, discard: () => this.discards++ } });
    const needsSnapshot = ({ index }: Position) => index > this.state.commitIndex;
    const acknowledgeChunks = (_: Position, bytes: number) => this.acks.push(bytes);
    Object.assign(this.core, { snapshots: { needsSnapshot, acknowledgeChunks } });
    this.incoming = new IncomingSnapshot(this.context, {
      install: () => this.installed.push(this.text),
    });
  }

  receive(offset: number, chunk: readonly string[], fields = {}): void {
    this.incoming.receive({
      lastIndex: 20,
      lastTerm: 2,
      hash: 'h',
      offset,
      chunk,
      ...fields,
    } as InstallSnapshot);
  }

  cycle(): void {
    this.incoming.afterReadyCycle();
  }
}

describe('receiving a snapshot', () => {
  let node: ReceivingNode;

  beforeEach(() => {
    node = new ReceivingNode();
  });

  it('chunks are appended in order and acknowledged, whatever their order of arrival', () => {
    node.receive(2, ['c']);
    expect([node.acks, node.takeCycle()]).to.deep.equal([[0], true]);
    node.receive(0, []);
    node.receive(0, ['a', 'b']);
    node.receive(0, ['x', 'x']);
    node.takeCycle();
    node.cycle();
    expect([node.text, node.acks, node.takeCycle()]).to.deep.equal(['abc', [0, 0, 2, 3], true]);
    node.cycle();
    expect([node.takeCycle(), node.saves.length, node.discards]).to.deep.equal([false, 0, 0]);
  });

  it('a complete snapshot is saved once the vote is durable, and nothing interrupts that', () => {
    node.state.isVoteDurable = false;
    node.receive(0, ['a', '.']);
    node.cycle();
    expect(node.saves).to.have.length(0);
    node.state.isVoteDurable = true;
    node.cycle();
    node.receive(2, ['x']);
    node.receive(0, ['b'], { lastIndex: 30 });
    node.clock.time = 100_000;
    node.cycle();
    expect([node.text, node.saves.length, node.discards, node.installed]).to.deep.equal(['a.', 1, 0, []]);
    node.saves[0]?.();
    node.receive(0, ['b'], { lastIndex: 30 });
    expect([node.installed, node.starts]).to.deep.equal([['a.'], 2]);
  });

  for (const other of [{ hash: 'other' }, { lastIndex: 30 }, { lastTerm: 3 }])
    it(`a chunk with another ${Object.keys(other)} starts a new snapshot`, () => {
      node.receive(1, ['old']);
      node.receive(0, ['a'], other);
      node.cycle();
      expect([node.starts, node.text]).to.deep.equal([2, 'a']);
    });

  it('a snapshot is discarded after a minute without a chunk, or when the log overtakes it', () => {
    node.clock.time = 1_000;
    node.receive(0, ['a']);
    const discardsAt = (time: number) => {
      node.clock.time = time;
      node.cycle();
      return node.discards;
    };
    expect([61_000, 61_001, 61_002].map(discardsAt)).to.deep.equal([0, 1, 1]);
    node.receive(0, ['a']);
    node.state.commitIndex = 20;
    expect(discardsAt(61_002)).to.equal(2);
  });

  it('a full disk discards the snapshot, and later chunks are ignored', () => {
    node.receive(0, ['a']);
    node.storage.isFull = true;
    node.cycle();
    node.receive(0, ['a']);
    expect([node.discards, node.acks]).to.deep.equal([1, []]);
  });

  it('a snapshot that would not fit in the heap stalls, and is never saved', () => {
    node.bytesPerCharacter = node.heap.capacityBytes / 2;
    for (const [offset, line] of ['a', '.', 'b'].entries()) node.receive(offset, [line]);
    node.cycle();
    expect([node.text, node.saves.length, node.incoming.isTooLarge]).to.deep.equal(['a.', 0, true]);
  });

  it('a snapshot that only just fits is saved, with a warning', () => {
    Object.assign(node.heap, { capacityBytes: 64 * 2 ** 20 });
    node.bytesPerCharacter = 55_000_000;
    const events: string[] = [];
    const removeListener = addEventsListener(({ event }) => events.push(event));
    try {
      node.receive(0, ['.']);
      node.cycle();
    } finally {
      removeListener();
    }
    expect([node.saves.length, events]).to.deep.equal([1, ['memory']]);
  });

  it('an invalid chunk restarts the transfer, while a later format stops the node', () => {
    node.appendError = new Error('invalid');
    node.receive(0, ['a']);
    node.cycle();
    expect([node.discards, node.acks]).to.deep.equal([1, [0]]);
    node.appendError = Object.create(FutureFormatError.prototype);
    node.receive(0, ['a']);
    expect(() => node.cycle()).to.throw(OutdatedVersionError);
  });

  it('chunks are appended for one time slice in each cycle', () => {
    for (let offset = 0; offset < 9; offset += 1) node.receive(offset, ['a']);
    node.clock.cost = 1;
    node.cycle();
    expect(node.text).to.equal('aaaa');
  });

  it('at most 8 MB of chunks are buffered, and appended or repeated chunks do not count', () => {
    const half = ['x'.repeat(4_194_304)];
    const receiveAt = (...positions: number[]) => {
      for (const position of positions) node.receive(position * 4_194_304, half);
      node.cycle();
      return node.text.length / 4_194_304;
    };
    expect([receiveAt(0, 1, 2), receiveAt(0, 2, 2, 3, 4)]).to.deep.equal([2, 4]);
  });

  it('the missing chunk is accepted, whichever others have arrived before it', () => {
    const chunkBytes = 1_000_000;
    const chunk = ['x'.repeat(chunkBytes)];
    for (let seed = 1; seed <= 20; seed += 1) {
      const rng = new Rng(seed);
      node = new ReceivingNode();
      for (let round = 0; round < 5; round += 1) {
        for (let count = rng.below(30); count > 0; count -= 1)
          node.receive(rng.below(40) * chunkBytes, chunk);
        node.cycle();
        const missingOffset = node.text.length;
        node.receive(missingOffset, chunk);
        node.cycle();
        expect(node.text.length, `seed ${seed}`).to.be.above(missingOffset);
      }
    }
  });
});
