import { expect } from 'chai';
import { Headroom } from '../../../../server/memory/headroom.ts';
import { Ledger } from '../../../../server/memory/ledger.ts';
import { hasMemoryForEntries } from '../../../../server/replica/memory/entry-admission.ts';
import {
  checkMemory,
  describeMemoryUse,
  isMemoryFull,
} from '../../../../server/replica/memory/full-memory.ts';
import { StoreMemory } from '../../../../server/replica/memory/store-memory.ts';
import { SimHeap } from '../../../../sim/world/sim-heap.ts';
import type { Entry } from '../../../../src/raft/log.ts';
import type { WriteRequest } from '../../../../src/wire/ops.ts';
import { slow } from '../../../shared/long.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { FakeNode } from '../fake-node.ts';

const SET = { op: 'set', key: '/a', value: '' };
const KEEP_VERSIONS = { op: 'set-policy', prefix: '/k/', keepVersions: 5 };
const txn = (session: number | undefined, ...ops: object[]) =>
  Object.fromEntries([
    ['op', 'txn'],
    ['session', session],
    ['then', ops],
  ]);

/** A leader with 1,000 keys of one lease, whose runtime has taken all but so many bytes below a share of the heap. */
function nodeWith(spareBytes: number, ratio: number, ...commands: object[]): FakeNode {
  const node = new FakeNode();
  node.apply({ op: 'grant', ttl: 60 });
  for (let index = 0; index < 1_000; index += 1) node.store.put(`/k/${index}`, '', 1);
  node.store.commit();
  node.apply(...commands);
  new StoreMemory(node.context).update();
  // The accounts are set by hand, since a real store of this size would make the test slow.
  const { snapshots } = node.ledger.accounts;
  snapshots.set(ratio * node.heap.capacityBytes - node.memory.usedBytes - spareBytes);
  return node;
}

/** `ok`, `wait`, or the message of the rejection. */
function check(node: FakeNode, request: object, { isFull = false, unappliedBytes = 0 } = {}): string {
  const verdict =
    checkMemory(
      request as WriteRequest,
      node.context,
      isFull,
      unappliedBytes,
      node.context.memory.freeBytes,
    ) ?? 'ok';
  return typeof verdict === 'string' ? verdict : verdict.message;
}

function isTakenByFollower({ context }: FakeNode, command: object | null): boolean {
  return hasMemoryForEntries([{ command } as Entry], context);
}

describe('full memory', () => {
  it('memory counts as full at a full node, and at a leader without a majority of voters with space', () => {
    const node = new FakeNode();
    const isFull = () => isMemoryFull(node.context.state);
    node.setProgress('n2', { isFull: true });
    expect(isFull()).to.equal(false);
    node.setProgress('n3', { isFull: true });
    expect(isFull()).to.equal(true);
    node.follow('n2');
    expect(isFull()).to.equal(false);
    node.state.progress.clear();
    node.lead();
    node.state.isFull = true;
    expect(isFull()).to.equal(true);
  });

  it('a write waits while a snapshot and the queues to peers fill the heap', () => {
    const node = nodeWith(0, 0.84);
    node.memory.snapshot = 'writing';
    expect(check(node, SET)).to.equal('ok');
    node.ledger.accounts.peers.set(0.1 * node.heap.capacityBytes);
    expect(check(node, SET)).to.equal('wait');
    expect(isTakenByFollower(node, SET)).to.equal(false);
  });

  it('the largest consumer of memory is named, and connections are never blamed for the rest', () => {
    const usage = { ...new FakeNode().memory.usage, runtime: 9, keys: 1, leases: 2_000_001 };
    expect(describeMemoryUse(usage)).to.include('leases (3 MB): revoke some, or start');
    expect(describeMemoryUse({ ...usage, runtime: 9_000_000 }))
      .to.include('the runtime')
      .not.include('connections');
  });

  it('a write that adds data waits while earlier writes may fill the memory, or while it is being measured', () => {
    const node = nodeWith(1_000_000, 0.88);
    expect([10_000, 100_000].map(unappliedBytes => check(node, SET, { unappliedBytes }))).to.eql([
      'ok',
      'wait',
    ]);
    node.heap.measure = () => {};
    node.ledger.accounts.snapshots.charge(1_000_000);
    node.memory.update(0);
    expect([SET, { op: 'remove', key: '/a' }].map(request => check(node, request))).to.eql(['wait', 'ok']);
  });

  it('a policy that keeps versions is accepted only if the removal of its keys can be paid in advance', () => {
    expect(check(nodeWith(400_000, 0.88), KEEP_VERSIONS)).to.equal('ok');
    const node = nodeWith(200_000, 0.88);
    expect(check(node, KEEP_VERSIONS)).to.match(/^keeping the versions of these keys needs 1 MB/);
    expect(check(node, { ...KEEP_VERSIONS, prefix: '/k/1' })).to.equal('ok');
  });

  it('a full node lets an operator lower the number of kept versions', () => {
    const node = nodeWith(0, 0.88, KEEP_VERSIONS);
    expect(check(node, { ...KEEP_VERSIONS, keepVersions: 1 }, { isFull: true })).to.equal('ok');
  });

  it('a removal that was not paid in advance is rejected if it does not fit, and a smaller one is accepted', () => {
    const node = nodeWith(200_000, 0.95, KEEP_VERSIONS);
    const removal = { op: 'remove', prefix: '/k/' };
    for (const request of [removal, txn(undefined, removal), { op: 'revoke', lease: 1 }])
      expect(check(node, request, { isFull: true })).to.include('remove or read fewer keys at a time');
    expect(check(node, { ...removal, prefix: '/k/1' }, { isFull: true })).to.equal('ok');
  });

  describe('after two collections have run while other work filled the heap', () => {
    function nodeAfterWork(liveRatio: number): FakeNode {
      const node = nodeWith(0, 0.7);
      const { capacityBytes } = node.heap;
      node.heap.fill(0.97);
      node.heap.measure = done => done(liveRatio * capacityBytes);
      return node;
    }
    const REQUESTS = [
      { op: 'remove', prefix: '/k/' },
      { op: 'set-role', role: 'web' },
    ];

    it('a write waits for a measurement, and is accepted if that work has ended', () => {
      for (const request of REQUESTS) {
        const node = nodeAfterWork(0.7);
        expect([check(node, request), check(node, request)]).to.eql(['wait', 'ok']);
      }
    });

    it('one measurement suffices to reject writes if the memory is still in use', () => {
      const node = nodeAfterWork(0.97);
      const isWaiting = (request: object) => check(node, request) === 'wait';
      expect([...REQUESTS, ...REQUESTS].map(isWaiting)).to.eql([true, false, false, false]);
      expect(REQUESTS.map(request => check(node, request))).not.to.include('ok');
    });
  });

  it('the keys that a write returns count toward the memory that it needs', () => {
    const node = nodeWith(100_000, 0.95);
    const removal = { op: 'remove', key: '/k/', to: '/k0' };
    const range = { ...removal, op: 'range' };
    const isAccepted = (op: object) => check(node, txn(undefined, op)) === 'ok';
    expect([removal, { ...range, limit: 10 }, { ...range, only: 'count' }].map(isAccepted)).not.to.include(
      false,
    );
    expect([{ ...removal, prev: true }, range].map(isAccepted)).not.to.include(true);
  });
});

describe('metadata in a full memory', () => {
  const REMOVE = { op: 'remove', key: '/a' };
  const LISTING = { ...txn(1, REMOVE, { op: 'list', prefix: '/k/' }), seq: 2 };
  const LONG_PREFIXES = Array(20).fill('/'.repeat(1_000));
  const LARGE = [
    LISTING,
    { op: 'set-role', role: 'web', read: LONG_PREFIXES },
    { op: 'set-policy', prefix: '/', sensitive: LONG_PREFIXES },
  ];
  const SMALL = [
    { op: 'set-role', role: 'web' },
    { op: 'set-user', user: 'ann' },
  ];
  const SESSION_WRITES = [{ op: 'session' }, { ...REMOVE, session: 1, seq: 9 }];

  function fullNodeWith(spareBytes: number, ratio: number, ...commands: object[]): FakeNode {
    const node = nodeWith(spareBytes, ratio, { op: 'session', at: 0 }, ...commands);
    // The history yields to metadata, so it must not be what takes the memory.
    node.ledger.accounts.snapshots.charge(node.ledger.accounts.history.bytes);
    return node;
  }

  const acceptedOf = (node: FakeNode, requests: readonly object[]) =>
    requests.filter(request => check(node, request, { isFull: true }) === 'ok');

  it('every kind is accepted for as long as it fits, and small ones for longer', () => {
    const all = [...LARGE, ...SMALL];
    expect(acceptedOf(fullNodeWith(100_000, 0.91), all)).to.eql(all);
    expect(acceptedOf(fullNodeWith(5_000, 0.91), all)).to.eql(SMALL);
    expect(acceptedOf(fullNodeWith(0, 0.93), all)).to.eql([]);
    expect(check(fullNodeWith(0, 0.93), LISTING)).to.match(
      /^the nodes have no memory left for what a session/,
    );
  });

  it('an overfull node accepts removals, and in a session too unless sessions are what fills it', () => {
    const node = fullNodeWith(0, 0.94);
    const removals = [REMOVE, { op: 'remove-role', role: 'web' }, { ...LISTING, session: undefined }];
    expect(acceptedOf(node, [...removals, ...SESSION_WRITES])).to.eql([...removals, ...SESSION_WRITES]);
    node.memory.pending.add(node.heap.capacityBytes / 64);
    expect(acceptedOf(node, [...removals, ...SESSION_WRITES])).to.eql(removals);
  });

  it('a write waits while those that are logged but not applied may take the rest', () => {
    const node = fullNodeWith(20_000, 0.91);
    expect([LISTING, LISTING].map(request => check(node, request))).to.eql(['ok', 'wait']);
    node.memory.pending.settle(6, 7);
    expect(check(node, LISTING)).to.equal('wait');
    node.memory.pending.settle(7, 8);
    expect(check(node, LISTING)).to.equal('ok');
  });

  slow.it('a retry is accepted, and so is a write that acknowledges as much as it retains', () => {
    const first = { ...txn(1, { op: 'list', prefix: '/k/', values: true }), seq: 1, at: 0 };
    const isAccepted = (request: object) => check(fullNodeWith(0, 0.91, first), request) === 'ok';
    expect([first, LISTING, { ...LISTING, answered: 1 }].map(isAccepted)).to.eql([true, false, true]);
  });

  it('metadata leaves the memory that the expiry of a lease needs', () => {
    const node = fullNodeWith(100_000, 0.91);
    node.store.removalBytes = () => 0.04 * node.heap.capacityBytes + 95_000;
    expect(acceptedOf(node, LARGE.slice(1))).to.eql([]);
  });

  it('sessions are measured before they cause a rejection, since their results may share strings', () => {
    const node = fullNodeWith(0, 0.1);
    node.ledger.accounts.sessions.set(node.heap.capacityBytes);
    expect([LISTING, LISTING].map(request => check(node, request))).to.eql(['wait', 'ok']);
  });

  it('a leader with room limits large metadata while its followers are full', () => {
    const node = fullNodeWith(0, 0.1);
    node.ledger.accounts.sessions.set(node.heap.capacityBytes / 7);
    expect(acceptedOf(node, [...LARGE, ...SMALL])).to.eql(SMALL);
  });

  it('a follower that is short of heap takes no entries while it has many committed ones to apply', () => {
    const dropsAt = ({ commitIndex = 9, logShare = 0.6, heldShare = 0, hasRoom = false }) => {
      const node = new FakeNode();
      Object.assign(node.state, { lastApplied: 1, commitIndex });
      const ledger = new Ledger(new SimHeap(128 * 1_048_576));
      Object.assign(node.context, { ledger, memory: new Headroom(ledger) });
      ledger.accounts.access.set(heldShare * ledger.heap.capacityBytes);
      Object.assign(node.state.log, { cachedBytes: (logShare * ledger.accounts.log.maxBytes) / 3 });
      fakeRoom(() => hasRoom);
      try {
        return !isTakenByFollower(node, SET);
      } finally {
        resetRoom();
      }
    };
    expect({
      behind: dropsAt({}),
      withRoom: dropsAt({ hasRoom: true }),
      withShortLog: dropsAt({ logShare: 0.4 }),
      withShortLogWhenFull: dropsAt({ logShare: 0.4, heldShare: 0.88 }),
      withNothingToApply: dropsAt({ commitIndex: 1 }),
    }).to.eql({
      behind: true,
      withRoom: false,
      withShortLog: false,
      withShortLogWhenFull: true,
      withNothingToApply: false,
    });
  });

  it('a follower with a smaller heap drops data first, then large metadata, and never a removal', () => {
    const commands = [SET, LISTING, ...SESSION_WRITES, null, { op: 'future' }];
    const takenAt = (ratio: number) => {
      const node = fullNodeWith(0, ratio);
      return commands.filter(command => isTakenByFollower(node, command));
    };
    expect([0.84, 0.94, 0.96].map(takenAt)).to.eql([commands, commands.slice(1), commands.slice(2)]);
  });
});
