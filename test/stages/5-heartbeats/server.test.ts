import { expect } from 'chai';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { ReadyLoop } from '../../../stages/4-log-replication/ready-loop.ts';
import { Raft } from '../../../stages/5-heartbeats/raft.ts';
import { Reads } from '../../../stages/5-heartbeats/reads.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { initialState } from '../../shared/scripted-node.ts';
import { smallServerRules } from '../../shared/small-server/rules.ts';
import { SmallServers } from '../../shared/small-servers.ts';

smallServerRules(5);

describe('the small server of stage 5', () => {
  const start = SmallServers.forEachTest(5);

  slow.it('a leader without a majority rejects writes and reads, but serves stale reads', async () => {
    const cluster = await start(2);
    await cluster.set('/a', '1');
    await cluster.kill('n2');
    await eventually('the leader has noticed', async () => {
      const { error } = await cluster.request('n1', { op: 'set', key: '/a', value: '2' });
      return error?.code === 'NO_QUORUM' && error.definite;
    });
    expect((await cluster.request('n1', { op: 'get', key: '/a' })).error, 'the error from n1').to.include({
      code: 'NO_QUORUM',
    });
    expect(await cluster.localValue('n1', '/a'), 'the value of /a at n1').to.equal('1');
  });

  slow.it('a follower names its leader until that has been silent for an election timeout', async () => {
    const cluster = await start(2, { running: ['n2'], isClockStopped: true });
    const leaderAfter = async (ticks: number) => {
      for (let count = 0; count < ticks; count += 1) await cluster.tick('n2');
      return (await cluster.request('n2', { op: 'status' })).leader?.id;
    };
    expect(
      await leaderAfter(DEFAULT_TIMING.electionTicks - 1),
      'the leader that the follower names before its timeout',
    ).to.equal('n1');
    expect(await leaderAfter(2), 'the leader that the follower names after its timeout').to.equal(undefined);
  });

  slow.it('a follower notices that its leader is dead, but nobody replaces the leader', async () => {
    const cluster = await start(2);
    const leaderAtN2 = async () => (await cluster.request('n2', { op: 'status' })).leader?.id;
    await cluster.set('/a', '1');
    await cluster.kill('n1');
    await eventually('n2 names no leader', async () => (await leaderAtN2()) === undefined);
    const { error } = await cluster.request('n2', { op: 'set', key: '/a', value: '2' });
    expect(error, 'the error from n2').to.include({ code: 'NO_LEADER', definite: true });
    expect(await cluster.request('n2', { op: 'status' }), 'the status of n2').to.include({
      role: 'follower',
      term: 1,
    });
    await cluster.start('n1');
    await eventually('n2 names its leader again', async () => (await leaderAtN2()) === 'n1');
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
    expect(await appliedAtRead, 'the applied index when the read is served').to.equal(1);
  });
});
