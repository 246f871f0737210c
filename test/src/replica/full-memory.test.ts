import { expect } from 'chai';
import { describeMemoryUse, isMemoryFull, needsMemory } from '../../../src/replica/full-memory.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { FakeNode } from './fake-node.ts';

const EMPTY = { keys: 0, versions: 0, history: 0, leases: 0, sessions: 0 };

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
    const needs = (request: object, sessions = 101) =>
      needsMemory(request as WriteRequest, { memory: { ...EMPTY, sessions } }, { capLimit: () => 100 });
    const txn = (session: number | undefined, ...ops: string[]) =>
      Object.fromEntries([
        ['op', 'txn'],
        ['session', session],
        ['then', ops.map(op => ({ op, key: '/a' }))],
      ]);
    expect([needs({ op: 'set' }), needs(txn(1, 'get'))]).to.deep.equal([true, true]);
    expect(needs(txn(1, 'get'), 100)).to.equal(false);
    for (const request of [txn(undefined, 'get'), txn(1, 'get', 'remove'), { op: 'remove', session: 1 }])
      expect(needs(request)).to.equal(false);
  });

  it('the largest consumer of memory is named, with its size rounded up', () => {
    const memory = { ...EMPTY, keys: 1, leases: 2_000_001 };
    expect(describeMemoryUse({ memory }, { others: 9 })).to.include('leases (3 MB)');
    expect(describeMemoryUse({ memory }, { others: 9_000_000 })).to.include('connections and watches (9 MB)');
  });
});
