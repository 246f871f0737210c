import { expect } from 'chai';
import { Headroom } from '../../../../server/memory/headroom.ts';
import { HeapTooSmallError } from '../../../../server/memory/heap-too-small.ts';
import { Ledger } from '../../../../server/memory/ledger.ts';
import { addEventsListener } from '../../../../server/ports/events.ts';
import { StoreMemory } from '../../../../server/replica/memory/store-memory.ts';
import { apply } from '../../../../server/state/commands.ts';
import type { HistoryBounds } from '../../../../server/state/history.ts';
import { ImageReader, serializeStore } from '../../../../server/state/image.ts';
import { Store } from '../../../../server/state/store.ts';
import { SimHeap } from '../../../../sim/world/sim-heap.ts';
import { Log } from '../../../../src/raft/log.ts';
import { IS_MUTATION_RUN, long, slow } from '../../../shared/long.ts';
import { FakeNode } from '../fake-node.ts';

const BOUNDS: HistoryBounds = { revisions: 100, characters: 200_000, extendedTime: 300_000 };
const VALUE = 'v'.repeat(1_000);

/** A store that gets ten writes per second, in a heap that has so many bytes free. */
function startStore(freeBytes: number, bounds = BOUNDS) {
  const node = new FakeNode();
  const { store, clock } = node;
  store.history.setBounds(bounds);
  const memory = { freeBytes, maxHistoryBytes: freeBytes, update: () => {}, pending: node.memory.pending };
  const retention = new StoreMemory({ ...node.context, memory } as never);
  const write = (seconds: number, value = VALUE) => {
    for (let count = 0; count < seconds * 10; count += 1) {
      clock.time = store.time;
      retention.update();
      apply(store, { op: 'set', key: `k${count % 7}`, value, at: store.time + 100 });
    }
  };
  return { store, memory, retention, write, seconds: () => (store.rev - store.history.compacted) / 10 };
}

describe('the extended history of a node with an etcd port', () => {
  slow.it('spare memory holds five minutes of history, and no more', () => {
    const { write, seconds, retention } = startStore(100_000_000);
    write(400);
    expect(seconds()).to.be.within(300, 305);
    expect(retention.notices).to.deep.equal([]);
  });

  long.unless(IS_MUTATION_RUN)(
    'a notice reports a history that is short for lack of memory, until it is long enough again',
    () => {
      const { write, seconds, retention } = startStore(4_000_000);
      write(300);
      expect(seconds()).to.be.within(100, 200);
      expect(retention.notices[0]?.message).to.include('n1 lacks the memory for 300 seconds of history');
      write(700, '');
      expect(seconds()).to.be.at.least(300);
      expect(retention.notices).to.deep.equal([]);
    },
  );

  it('the history gives way to other uses of memory, down to its configured size', () => {
    const { store, memory, write } = startStore(100_000_000);
    write(100);
    memory.freeBytes = 100_000;
    write(1);
    expect(store.history.characters).to.be.within(BOUNDS.characters - 2_000, BOUNDS.characters);
  });

  slow.it('a lagging watcher does not make the history outgrow the spare memory', () => {
    const { store, write } = startStore(4_000_000);
    store.history.setWatchProgress(Number.POSITIVE_INFINITY, 0);
    write(290);
    expect(store.history.characters).to.be.above(2 * BOUNDS.characters);
    expect(store.history.bytes).to.be.below(2_010_000);
  });

  it('a history that its flags ask for yields too, and a notice says so', () => {
    const { store, write, retention } = startStore(100_000, {
      revisions: 100,
      characters: 1e9,
      time: 300_000,
    });
    write(20);
    expect(store.history.bytes).to.be.within(98_000, 100_000);
    expect(retention.notices[0]?.message).to.include('n1 lacks the memory for 300 seconds of history');
  });

  it('a compaction on request causes no notice', () => {
    const { store, write, retention } = startStore(100_000_000);
    write(50);
    apply(store, { op: 'compact', rev: store.rev });
    write(1);
    expect(retention.notices).to.deep.equal([]);
  });

  it('a snapshot has only the history that a node without an etcd port would keep', () => {
    for (const [bounds, revisions] of [
      [BOUNDS, 100],
      [{ ...BOUNDS, time: 300_000 }, 187],
    ] as const) {
      const { store, write } = startStore(100_000_000, bounds);
      write(100);
      const copy = new Store(store);
      copy.history.dropExtension();
      expect(copy.history.characters).to.be.at.most(BOUNDS.characters);
      expect(store.history.compacted).to.equal(0);
      const reader = new ImageReader();
      for (const record of serializeStore(copy)) reader.addRecord(record);
      const { history, rev } = reader.finish();
      expect(rev - history.compacted).to.equal(revisions);
      expect(history.at(history.compacted + 1)).to.deep.equal(store.history.at(history.compacted + 1));
    }
  });
});

describe('committed entries on a nearly full heap', () => {
  function nodeWithUnapplied(shareOfHeap: number, isGrowing = true): StoreMemory {
    const node = new FakeNode();
    const command = { op: 'set', key: '/a', value: 'x'.repeat(shareOfHeap * node.heap.capacityBytes) };
    Object.assign(node.heap, { exceeds: () => true });
    Object.assign(node.state, { lastApplied: 0, commitIndex: 1 });
    Object.assign(node.state.log, { last: { index: 1, term: 1 }, range: () => [{ command }] });
    const memory = new StoreMemory(node.context);
    if (isGrowing)
      apply(node.store, { op: 'set', key: '/b', value: 'x'.repeat(node.heap.capacityBytes / 50), at: 0 });
    return memory;
  }

  slow.it('entries that may fit cause one warning, and larger ones stop a node whose state grows', () => {
    const warnings: string[] = [];
    const removeListener = addEventsListener(({ message }) => warnings.push(message));
    try {
      const memory = nodeWithUnapplied(0.001);
      memory.update();
      memory.update();
      expect(warnings).to.have.length(1);
      nodeWithUnapplied(0.06, false).update();
    } finally {
      removeListener();
    }
    expect(warnings).to.have.length(2);
    expect(() => nodeWithUnapplied(0.06).update()).to.throw(HeapTooSmallError);
  });
});

describe('the applied entries that a leader keeps for a lagging follower', () => {
  /** The share of the heap that they take, if each tiny entry takes 300 bytes. */
  function cachedShareAt(heldShare: number): number {
    const capacityBytes = 128 * 1_048_576;
    const ledger = new Ledger(new SimHeap(capacityBytes));
    const node = new FakeNode();
    const length = Math.floor(capacityBytes / 16 / 300);
    const entries = Array.from({ length }, (_, offset) => ({
      index: offset + 1,
      term: 1,
      command: null,
      size: 40,
    }));
    const log = new Log(undefined, entries);
    Object.assign(node.state, { log, lastApplied: length, commitIndex: length });
    ledger.accounts.access.set(heldShare * capacityBytes);
    new StoreMemory({ ...node.context, ledger, memory: new Headroom(ledger) }).update();
    return (300 * log.cachedLength) / capacityBytes;
  }

  slow.it('tiny ones are limited by the heap that they take', () => {
    expect(cachedShareAt(0)).to.be.within(2 / 64, 3 / 64);
  });

  it('they give way when the heap is full', () => {
    expect(cachedShareAt(0.88)).to.be.within(1 / 128, 1 / 64);
  });
});

describe('the advice to use the recommended heap', () => {
  /** The warnings of a node whose data takes these shares of its heap in turn. */
  function warningsAt(heapMebibytes: number, ...shares: number[]): string[] {
    const { context, store } = new FakeNode();
    const ledger = new Ledger(new SimHeap(heapMebibytes * 1_048_576));
    const storeMemory = new StoreMemory({ ...context, ledger, memory: new Headroom(ledger) });
    const warnings: string[] = [];
    const removeListener = addEventsListener(({ message }) => warnings.push(message));
    for (const share of shares) {
      const value = { ...store.memory, keys: share * ledger.heap.capacityBytes };
      Object.defineProperty(store, 'memory', { value, configurable: true });
      storeMemory.update();
    }
    removeListener();
    return warnings;
  }

  it('a smaller heap gets it once, when the data passes half of it', () => {
    expect(warningsAt(256, 0.49)).to.eql([]);
    const warnings = warningsAt(256, 0.49, 0.51, 0.6, 0.1, 0.6);
    expect(warnings).to.have.length(1);
    expect(warnings[0]).to.match(/half of its heap of 256 MiB.* recommended 1024/);
  });

  it('a heap of 1 GiB never gets it', () => {
    expect(warningsAt(1_024, 0.64)).to.eql([]);
  });
});
