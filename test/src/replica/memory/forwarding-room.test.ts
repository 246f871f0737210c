import { expect } from 'chai';
import { setRoomMaker } from '../../../../src/document/heap-room.ts';
import { checkRoomForResults, checkRoomToForward } from '../../../../src/replica/memory/forwarding-room.ts';
import { FakeNode } from '../fake-node.ts';

describe('a follower that is short of heap', () => {
  const removal = { op: 'remove', key: 'k', if: Array(128).fill({ mod: 0 }) };
  const step = { op: 'txn', then: Array(128).fill(removal) };
  const codeFor = (steps: number) => checkRoomToForward({ op: 'txn', then: Array(steps).fill(step) })?.code;
  beforeEach(() => setRoomMaker(bytes => bytes <= 20_000_000));
  afterEach(() => setRoomMaker(() => true));

  it('forwards a transaction only if there is room for its nested conditions', () => {
    expect([1, 5, 10].map(codeFor)).to.deep.equal([undefined, undefined, 'BUSY']);
  });

  it('forwards a transaction only if there is room for the keys that it returns', () => {
    const node = new FakeNode();
    for (let index = 0; index < 1_000; index += 1) node.store.put(`/k/${index}`, '');
    node.ledger.accounts.snapshots.set(node.memory.scratchBytes - 10_000_000);
    const ranges = (count: number) => Array(count).fill({ op: 'range', key: '/k/', to: '/k0' });
    const codeOf = (count: number) =>
      checkRoomForResults({ op: 'txn', then: ranges(count) }, node.context)?.code;
    expect([90, 100].map(codeOf)).to.deep.equal([undefined, 'NO_SPACE']);
  });
});
