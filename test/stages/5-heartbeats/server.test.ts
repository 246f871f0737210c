import { expect } from 'chai';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { ReadyLoop } from '../../../stages/4-log-replication/ready-loop.ts';
import { Raft } from '../../../stages/5-heartbeats/raft.ts';
import { Reads } from '../../../stages/5-heartbeats/reads.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { initialState } from '../../shared/scripted-node.ts';
import { SmallServers } from '../../shared/small-servers.ts';

describe('the small server of stage 5', () => {
  const start = SmallServers.forEachTest(5);

  it('a read at a follower returns the write that was acknowledged before it', async () => {
    const cluster = await start(2);
    for (const value of ['1', '2', '3']) {
      await cluster.set('/a', value);
      expect(await cluster.succeed({ op: 'get', key: '/a' }, ['n2'])).to.include({ value });
    }
  });

  long.it('a leader without a majority rejects writes and reads, but serves stale reads', async () => {
    const cluster = await start(2);
    await cluster.set('/a', '1');
    await cluster.kill('n2');
    await eventually('the leader has noticed', async () => {
      const { error } = await cluster.request('n1', { op: 'set', key: '/a', value: '2' });
      return error?.code === 'NO_QUORUM' && error.definite;
    });
    expect((await cluster.request('n1', { op: 'get', key: '/a' })).error).to.include({ code: 'NO_QUORUM' });
    expect(await cluster.localValue('n1', '/a')).to.equal('1');
  });

  long.it('nobody replaces a dead leader', async () => {
    const cluster = await start(3);
    await cluster.kill('n1');
    expect((await cluster.request('n2', { op: 'get', key: '/a' })).error).to.include({ code: 'NO_QUORUM' });
    const { error } = await cluster.request('n2', { op: 'set', key: '/a', value: '1' });
    expect(error).to.have.nested.property('leader.id', 'n1');
  });
});

describe('the reads of the small servers', () => {
  it('a read ignores answers from before a restart, and waits until its own read index is applied', async () => {
    const raft = new Raft(initialState(), DEFAULT_TIMING, 'n2');
    let number = 0;
    const loop = new ReadyLoop(raft, {
      send: (_to, message) => {
        if (message.type === 'read-index') number ||= message.number;
      },
      persist: () => {},
      apply: () => {},
    });
    const reads = new Reads(raft, loop);
    const appliedAtRead = reads.catchUp().then(() => raft.state.lastApplied);
    const runCycle = () => loop.runUntil(() => true);
    await runCycle();
    for (const grant of [
      { number: number - 1, index: 0 },
      { number: number + 1_000, index: 0 },
      { number, index: 1 },
    ]) {
      reads.onGranted([grant]);
      await runCycle();
      await runCycle();
    }
    const entries = [{ index: 1, term: 1, command: null, size: 32 }];
    raft.step('n2', { type: 'append', term: 1, prevIndex: 0, prevTerm: 0, entries, commit: 1 });
    loop.schedule();
    expect(await appliedAtRead).to.equal(1);
  });
});
