import { expect } from 'chai';
import { checkMemory, describeMemoryUse, isMemoryFull } from '../../../../src/replica/memory/full-memory.ts';
import { StoreMemory } from '../../../../src/replica/memory/store-memory.ts';
import type { WriteRequest } from '../../../../src/wire/ops.ts';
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

  it('a read-only transaction needs memory only if its session retains the result, and sessions are large', () => {
    const node = new FakeNode();
    const { sessions } = node.ledger.accounts;
    const isAccepted = (request: object) => check(node, request, { isFull: true }) === 'ok';
    const [get, remove] = ['get', 'remove'].map(op => ({ op, key: '/a' })) as [object, object];
    sessions.set(sessions.maxBytes);
    expect([SET, txn(1, get)].map(isAccepted)).to.eql([false, true]);
    sessions.charge(1);
    expect(isAccepted(txn(1, get))).to.equal(false);
    for (const request of [txn(undefined, get), txn(1, get, remove), { ...remove, session: 1 }])
      expect(isAccepted(request)).to.equal(true);
  });

  it('a full node opens sessions until they are about to exhaust its memory', () => {
    const node = new FakeNode();
    const isAcceptedAt = (ratio: number) => {
      node.ledger.accounts.sessions.set(ratio * node.heap.capacityBytes);
      return check(node, { op: 'session' }, { isFull: true }) === 'ok';
    };
    expect([0.8, 0.86].map(isAcceptedAt)).to.eql([true, false]);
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
