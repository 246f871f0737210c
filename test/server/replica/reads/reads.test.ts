import { expect } from 'chai';
import { Reads } from '../../../../server/replica/reads/reads.ts';
import type { ReadRequest } from '../../../../src/wire/ops.ts';
import { Call, FakeNode } from '../fake-node.ts';

describe('the reads of a replica', () => {
  let node: FakeNode;
  let reads: Reads;

  beforeEach(() => {
    node = new FakeNode();
    node.follow('n2');
    reads = new Reads(node.context, 100);
  });

  function read(fields = {}, deadline = 9_000): Call {
    const call = new Call({ deadline });
    reads.read({ op: 'get', key: '/a', ...fields } as ReadRequest, call);
    return call;
  }

  function readAndRequest(deadline?: number): Call {
    const call = read({}, deadline);
    reads.requestReadIndex();
    return call;
  }

  function grant(number: number, index = 10, lastApplied = 10): void {
    reads.onReadIndex({ number, index });
    reads.serveUpTo(lastApplied);
  }

  function sweepAt(time: number): number {
    node.clock.time = time;
    reads.sweep();
    reads.requestReadIndex();
    return node.readIds.length;
  }

  const resultsOf = (calls: readonly Call[]) => calls.map(({ result }) => result).join();

  it('the reads of one cycle share a read index, and are served once it is applied', () => {
    const calls = [read(), readAndRequest()];
    reads.requestReadIndex();
    expect([node.readIds, node.takeCycle(), reads.isWaiting]).to.deep.equal([[101], true, true]);
    grant(101, 11);
    expect(resultsOf(calls)).to.equal('pending,pending');
    grant(101, 12, 11);
    readAndRequest();
    grant(102);
    expect([resultsOf(calls), reads.isWaiting]).to.deep.equal(['ok,ok', false]);
  });

  it('a read index is valid only for reads that arrived before its request', () => {
    const calls = [readAndRequest(), readAndRequest(), readAndRequest()];
    node.follow(null);
    calls.push(readAndRequest());
    grant(100);
    grant(104);
    expect(resultsOf(calls)).to.equal('pending,pending,pending,pending');
    grant(102);
    expect(resultsOf(calls)).to.equal('ok,ok,pending,pending');
    grant(103);
    expect(resultsOf(calls)).to.equal('ok,ok,ok,pending');
  });

  it('a follower repeats an unanswered request after 500 ms, and the first answer still counts', () => {
    node.clock.time = 1_000;
    const call = readAndRequest();
    node.takeCycle();
    expect([sweepAt(1_500), sweepAt(1_501), sweepAt(1_502), node.takeCycle()]).to.deep.equal([1, 2, 2, true]);
    grant(101, 11);
    expect(sweepAt(2_500)).to.equal(2);
    reads.serveUpTo(11);
    node.takeCycle();
    sweepAt(3_000);
    expect([call.result, node.takeCycle()]).to.deep.equal(['ok', false]);
  });

  it('a leader repeats a request only after a leader change, and only if it is unanswered', () => {
    node.lead();
    readAndRequest();
    readAndRequest();
    grant(101, 11);
    expect(sweepAt(1_000)).to.equal(2);
    reads.onLeaderChange();
    expect(sweepAt(1_000)).to.equal(3);
    grant(103, 11);
    reads.onLeaderChange();
    expect(sweepAt(1_000)).to.equal(3);
  });

  it('a read waits for a leader for the leader timeout, and is dropped silently at its deadline', () => {
    node.follow(null);
    node.clock.time = 1_000;
    const calls = [read({}, 2_000), readAndRequest()];
    sweepAt(2_000);
    sweepAt(3_000);
    expect(resultsOf(calls)).to.equal('pending,pending');
    sweepAt(3_001);
    sweepAt(3_002);
    expect([resultsOf(calls), reads.isWaiting, node.readIds]).to.deep.equal(['pending,NO_LEADER', false, []]);
  });

  it('a read fails at once at a leader without a quorum', () => {
    node.lead();
    const call = readAndRequest();
    node.state.hasQuorum = false;
    sweepAt(0);
    expect(call.result).to.equal('NO_QUORUM');
  });

  it('only a leader takes a linearizable read that must not be forwarded', () => {
    expect(read({ forward: false }).fields).to.deep.include({
      code: 'NOT_LEADER',
      leader: { id: 'n2', address: 'n2:1' },
    });
    reads.requestReadIndex();
    expect([read({ forward: false, read: 'stale' }).result, node.readIds]).to.deep.equal(['ok', []]);
    node.lead();
    expect(read({ forward: false }).result).to.equal('pending');
  });

  it('a read barrier waits for a read index, except before stage 5', () => {
    let runs = 0;
    reads.confirm(new Call(), () => runs++);
    reads.requestReadIndex();
    expect(runs).to.equal(0);
    grant(101);
    node.hasHeartbeats = false;
    reads.confirm(new Call(), () => runs++);
    expect(runs).to.equal(2);
  });

  it('a wait for a revision ends once, when it is applied or its time is up', () => {
    const ended: number[] = [];
    for (const rev of [1, 2, 3]) reads.waitForRevision(rev, rev * 100, () => ended.push(rev));
    node.apply({ op: 'set', key: '/a', value: '' });
    reads.serveUpTo(10);
    sweepAt(199);
    expect([ended, reads.isWaiting]).to.deep.equal([[1], true]);
    sweepAt(200);
    expect(ended).to.deep.equal([1, 2]);
  });

  it('reads are served in order and in time slices', () => {
    const calls = Array.from({ length: 6 }, () => read());
    reads.requestReadIndex();
    node.clock.cost = 1;
    grant(101);
    calls.push(read({ read: 'stale' }), readAndRequest());
    grant(102);
    expect(resultsOf(calls)).to.equal('ok,ok,ok,ok,pending,pending,pending,pending');
    expect(node.clock.due).to.have.length(1);
    expect([node.clock.run(), resultsOf(calls)]).to.deep.equal([1, 'ok,ok,ok,ok,ok,ok,ok,ok']);
  });

  it('stale reads other than get have one time slice in each cycle', () => {
    node.clock.cost = 1;
    const list = () => read({ op: 'list', prefix: '/', read: 'stale' });
    const calls = [read({ read: 'stale' }), list(), list(), list(), list(), list()];
    expect(resultsOf(calls)).to.equal('ok,ok,ok,ok,ok,pending');
    node.clock.run();
    reads.requestReadIndex();
    expect(resultsOf([...calls.slice(5), list()])).to.equal('ok,ok');
  });

  it('a shutdown fails each waiting read once', () => {
    const calls = Array.from({ length: 2 }, () => read());
    reads.requestReadIndex();
    node.clock.cost = 4;
    grant(101);
    calls.push(readAndRequest(), read());
    reads.shutDown();
    reads.shutDown();
    expect(resultsOf(calls)).to.equal('ok,SHUTTING_DOWN,SHUTTING_DOWN,SHUTTING_DOWN');
  });
});
