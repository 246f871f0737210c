import { expect } from 'chai';
import type { SnapshotHeader, SnapshotInfo, SnapshotPacing } from '../../../../server/ports/storage.ts';
import { Compaction, type CompactionLimits } from '../../../../server/replica/snapshots/compaction.ts';
import type { Entry, Position } from '../../../../src/raft/log.ts';
import type { InstallSnapshot } from '../../../../src/raft/messages.ts';
import type { LogRetention } from '../../../../src/raft/progress.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { withThresholds } from '../../../shared/thresholds.ts';
import { Call, FakeNode } from '../fake-node.ts';

const MB = 1_048_576;
const infoAt = (index: number, bytes = 100): SnapshotInfo => ({ index, term: 2, bytes, hash: 'h' });

/** A node whose snapshot writes the test completes. */
class CompactingNode extends FakeNode {
  readonly compaction: Compaction;
  readonly writes: { header: SnapshotHeader; done(info?: SnapshotInfo): void; pacing: SnapshotPacing }[] = [];
  /** What was done to the disk and to the core, in order. */
  readonly actions: string[] = [];
  retention: LogRetention | undefined;
  /** The log is not compacted beyond this index, as if a follower needed the rest. */
  heldIndex = Number.POSITIVE_INFINITY;
  inFlight: Position[] = [];
  logContinues = true;
  /** The size of the snapshot file; undefined if it is corrupt. */
  fileBytes: number | undefined;
  /** The size of each record in that file. A chunk has one record. */
  recordBytes = 1;

  constructor(limits: CompactionLimits, latest?: SnapshotInfo) {
    super();
    const { state } = this;
    const record =
      (name: string) =>
      (...values: unknown[]) => {
        this.actions.push(
          [name, ...values.map(value => (value as Position)?.index ?? value)].join(' ').trim(),
        );
      };
    Object.assign(this.storage, {
      compact: record('compact'),
      indexWithinBytes: (bytes: number) => bytes,
      snapshots: {
        latest,
        logRetentionIndex: 3,
        write: (header: SnapshotHeader, _: unknown, done: () => void, pacing: SnapshotPacing) =>
          this.writes.push({ header, done, pacing }),
        promote: record('promote'),
        prune: () => record('prune')(),
        cancelWrite: record('cancel'),
        readChunk: (_: Position, offset: number) =>
          this.fileBytes && {
            lines: ['x'],
            end: offset + this.recordBytes,
            bytes: this.fileBytes,
            hash: 'h',
          },
      },
    });
    const snapshots = {
      compact: (snapshot: Position) => Object.assign(state, { snapshot }),
      compactLog: (index: number, retention: LogRetention) => {
        this.retention = retention;
        state.log.base = { index: Math.min(index, this.heldIndex), term: 2 };
        return state.log.base;
      },
      needsSnapshot: ({ index }: Position) => index > state.commitIndex,
      restore: (snapshot: Position) => Object.assign(state, { snapshot }) && this.logContinues,
      onChunksSent: record('sent'),
      onSnapshotCorrupt: record('corrupt'),
    };
    Object.assign(this.core, {
      snapshots: Object.defineProperty(snapshots, 'inFlight', { get: () => this.inFlight }),
    });
    this.compaction = new Compaction(this.context, limits, record('restored'));
  }

  /** Applies entries of these sizes, and returns the number of snapshots that have been started. */
  cycle(...sizes: number[]): number {
    for (const size of sizes) this.compaction.onApplied({ size } as Entry);
    this.state.applyingIndex += sizes.length;
    this.compaction.afterReadyCycle(sizes.length > 0);
    return this.writes.length;
  }

  finish(bytes?: number): void {
    const write = this.writes.at(-1);
    write?.done(infoAt(write.header.index, bytes));
  }

  request(): Call {
    const call = new Call();
    this.compaction.requestSnapshot(call);
    return call;
  }

  read(index: number): number[] {
    const message = { lastIndex: index, lastTerm: 2, offset: 2 } as InstallSnapshot;
    return this.compaction.readChunks('n2', message).map(({ offset }) => offset);
  }
}

describe('the snapshots that a replica takes', () => {
  withThresholds({ snapshotChunksPerCycle: 8 });

  for (const [unit, limits] of [
    ['entries', { entries: 3 }],
    ['bytes', { bytes: 30 }],
  ] as const)
    it(`a snapshot is taken each time the limit of ${unit} is reached, and one at a time`, () => {
      const node = new CompactingNode(limits);
      expect([node.cycle(10, 10), node.cycle(10)]).to.deep.equal([0, 1]);
      node.finish();
      expect([node.cycle(10, 10), node.cycle(10), node.cycle(10, 10, 10)]).to.deep.equal([1, 2, 2]);
      node.takeCycle();
      node.finish();
      expect([node.takeCycle(), node.cycle()]).to.deep.equal([true, 3]);
    });

  it('a snapshot holds a copy of the store only until it is written', () => {
    const node = new CompactingNode({ entries: 1 });
    node.cycle(10);
    expect(node.store.pins.size).to.equal(1);
    node.finish();
    expect(node.store.pins.size).to.equal(0);
  });

  for (const [snapshotMb, logMb] of [
    [0.5, 16],
    [2, 32],
    [8, 64],
    [32, 128],
    [200, 384],
    [2_000, 500],
  ] as const)
    it(`a snapshot of ${snapshotMb} MB is followed by the next after ${logMb} MB of log`, () => {
      const node = new CompactingNode({}, infoAt(0, snapshotMb * MB));
      expect([node.cycle(logMb * MB - 1), node.cycle(1)]).to.deep.equal([0, 1]);
      node.finish(3 * MB);
      expect([node.cycle(48 * MB - 1), node.cycle(1)]).to.deep.equal([1, 2]);
    });

  it('no snapshot starts while entries are being applied or the vote is not durable', () => {
    const node = new CompactingNode({ entries: 1 });
    node.state.isApplying = true;
    expect(node.cycle(1)).to.equal(0);
    Object.assign(node.state, { isApplying: false, isVoteDurable: false });
    expect(node.cycle()).to.equal(0);
  });

  it('a snapshot is throttled until no request has been served for 50 ms', () => {
    const node = new CompactingNode({ entries: 1 });
    node.clock.time = 100;
    node.cycle(1);
    const pauseAt = (time: number) => {
      node.clock.time = time;
      node.cycle();
      return node.writes[0]?.pacing.pauseAfter(1);
    };
    expect(pauseAt(100)).to.equal(0);
    node.cycle(1);
    expect([pauseAt(149), pauseAt(150)]).to.deep.equal([2, 0]);
  });

  afterEach(resetRoom);

  it('a snapshot is urgent, and not throttled, from when the heap runs out until it is written', () => {
    const node = new CompactingNode({ entries: 1 });
    fakeRoom(() => false);
    node.cycle(1);
    node.cycle(1);
    const stateOf = () => [node.memory.snapshot, node.writes[0]?.pacing.pauseAfter(1)];
    expect(stateOf()).to.deep.equal(['writing', 2]);
    node.memory.readers.notifyIfShort(0);
    expect(stateOf()).to.deep.equal(['urgent', 0]);
    node.finish();
    expect(node.memory.snapshot).to.equal('none');
  });

  it('a snapshot is urgent once a restart would lack the memory for the log since the last one', () => {
    const stateAfter = (entries: number, heapRatio: number) => {
      const node = new CompactingNode({ entries: 1 });
      node.heap.fill(heapRatio);
      node.cycle(1);
      node.state.lastApplied += entries;
      node.cycle();
      return node.memory.snapshot;
    };
    expect({
      longOnFullHeap: stateAfter(3_000_000, 0.9),
      shortOnFullHeap: stateAfter(2_000_000, 0.9),
      longWithRoom: stateAfter(3_000_000, 0.5),
    }).to.deep.equal({ longOnFullHeap: 'urgent', shortOnFullHeap: 'writing', longWithRoom: 'writing' });
  });

  it('the log keeps a tail of cached entries before a snapshot', () => {
    const baseFor = (firstCachedIndex: number, base: number) => {
      const node = new CompactingNode({ tail: 4 });
      Object.assign(node.state.log, { firstCachedIndex, base: { index: base } });
      node.request();
      node.cycle();
      return node.writes[0]?.header.base.index;
    };
    expect([baseFor(1, 0), baseFor(9, 0), baseFor(1, 7), baseFor(20, 0)]).to.deep.equal([6, 8, 7, 10]);
  });

  it('a requested snapshot compacts up to its tail, and an automatic one keeps the log since the previous snapshot', () => {
    const node = new CompactingNode({ entries: 1, tail: 2 });
    node.cycle(1);
    node.finish();
    expect(node.actions.splice(0)).to.deep.equal(['promote 11 true', 'compact 3', 'prune']);
    node.takeCycle();
    const call = node.request();
    expect(node.takeCycle()).to.equal(true);
    node.cycle(1);
    node.finish();
    expect(node.actions).to.deep.equal(['promote 12 true', 'compact 10', 'prune']);
    const again = node.request();
    expect(node.cycle(), 'nothing has changed').to.equal(2);
    for (const { outcomes } of [call, again])
      expect(outcomes).to.deep.equal([{ ok: true, rev: 0, index: 12, term: 2 }]);
  });

  it('the log is retained for active and connected followers, unless the disk is full', () => {
    const node = new CompactingNode({ entries: 1, tail: 2, catchUp: 77 });
    node.setProgress('n2', { isActive: false });
    node.setProgress('n3', { wasActive: false });
    node.setProgress('n4', { isActive: false, wasActive: false });
    node.setProgress('n5', {});
    node.disconnected.add('n5');
    node.heldIndex = 0;
    node.cycle(1);
    node.finish();
    const held = () => ['n2', 'n3', 'n4', 'n5', 'n6'].filter(id => node.retention?.isHeldFor(id));
    expect([held(), node.retention?.minIndex]).to.deep.equal([['n2', 'n3'], 77]);
    expect(node.actions.splice(0)).to.deep.equal(['promote 11 true', 'prune']);
    node.heldIndex = 9;
    node.storage.isFull = true;
    node.compaction.sweep();
    expect([held().length, node.retention?.minIndex, node.actions]).to.deep.equal([5, 0, ['compact 3']]);
    node.retention = undefined;
    node.compaction.sweep();
    expect(node.retention).to.equal(undefined);
  });

  it('old snapshots are pruned when a transfer ends', () => {
    const node = new CompactingNode({ entries: 1 });
    node.inFlight = [infoAt(1)];
    node.cycle(1);
    node.finish();
    node.actions.length = 0;
    node.compaction.sweep();
    expect(node.actions).to.deep.equal([]);
    node.inFlight = [];
    node.compaction.sweep();
    node.compaction.sweep();
    expect(node.actions).to.deep.equal(['prune']);
  });

  it('a snapshot that does not fit on the disk fails its request, and is retried after ten seconds', () => {
    const node = new CompactingNode({});
    const call = node.request();
    node.cycle();
    node.writes[0]?.done();
    expect(call.fields).to.include({ code: 'NO_SPACE', definite: false });
    node.clock.time = 9_999;
    expect(node.cycle()).to.equal(1);
    node.clock.time = 10_000;
    expect(node.cycle()).to.equal(2);
  });

  it('a follower is sent at most eight chunks in a cycle', () => {
    const node = new CompactingNode({ chunkBytes: 1 });
    node.fileBytes = 4;
    expect(node.read(5)).to.deep.equal([2, 3]);
    node.fileBytes = 100;
    expect(node.read(5)).to.have.length(8);
    expect(node.actions).to.deep.equal(['sent n2 5', 'sent n2 5 10']);
  });

  it('a follower is sent fewer chunks in a cycle if large values make them longer', () => {
    const node = new CompactingNode({});
    node.fileBytes = 50_000_000;
    node.recordBytes = 1_000_000;
    expect(node.read(5)).to.have.length(2);
  });

  it('the newest snapshot is replaced once if it is corrupt, even if nothing has changed', () => {
    const node = new CompactingNode({});
    node.state.snapshot = infoAt(10);
    expect([node.read(5), node.cycle(), node.actions]).to.deep.equal([[], 0, ['corrupt 5']]);
    node.read(10);
    expect(node.cycle()).to.equal(1);
    node.finish();
    expect([node.cycle(), node.actions[2]]).to.deep.equal([1, 'promote 10 true']);
  });

  it('a snapshot from the leader supersedes the one being written, and restarts the count', () => {
    const node = new CompactingNode({ entries: 2, bytes: 2 });
    const call = node.request();
    node.cycle();
    node.cycle(1);
    node.takeCycle();
    node.compaction.install(infoAt(20), {} as SnapshotHeader);
    expect(node.takeCycle()).to.equal(true);
    node.writes[0]?.done();
    expect(node.actions).to.deep.equal(['cancel', 'promote 20 false', 'restored 20', 'compact 20', 'prune']);
    expect(call.fields).to.include({ ok: true, index: 20 });
    expect(node.cycle(1)).to.equal(1);
  });

  it('a snapshot from the leader is ignored if the node has caught up, and a reset log is not compacted', () => {
    const node = new CompactingNode({});
    node.logContinues = false;
    for (const index of [10, 20]) node.compaction.install(infoAt(index), {} as SnapshotHeader);
    expect(node.actions).to.deep.equal(['cancel', 'promote 20 false', 'restored 20', 'prune']);
  });

  it('a shutdown fails the running and the queued snapshot requests', () => {
    const node = new CompactingNode({});
    const running = node.request();
    node.cycle();
    const queued = node.request();
    node.compaction.shutDown();
    expect([running.result, queued.result]).to.deep.equal(['SHUTTING_DOWN', 'SHUTTING_DOWN']);
  });
});
