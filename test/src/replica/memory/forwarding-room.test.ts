import { expect } from 'chai';
import { setRoomMaker } from '../../../../src/document/heap-room.ts';
import { checkRoomToForward } from '../../../../src/replica/memory/forwarding-room.ts';

describe('a follower that is short of heap', () => {
  const removal = { op: 'remove', key: 'k', if: Array(128).fill({ mod: 0 }) };
  const step = { op: 'txn', then: Array(128).fill(removal) };
  const codeFor = (steps: number) => checkRoomToForward({ op: 'txn', then: Array(steps).fill(step) })?.code;
  beforeEach(() => setRoomMaker(bytes => bytes <= 20_000_000));
  afterEach(() => setRoomMaker(() => true));

  it('forwards a transaction only if there is room for its nested conditions', () => {
    expect([1, 5, 10].map(codeFor)).to.deep.equal([undefined, undefined, 'BUSY']);
  });
});
