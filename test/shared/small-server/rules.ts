/**
 * What a stage's server.ts has to do around the chapters. Each stage has its own copy of that file, so each stage's quick
 * tests check the rules of the earlier stages too.
 */

import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import type { AppendEntries, RequestVote } from '../../../src/raft/messages.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually } from '../cluster.ts';
import { slow } from '../long.ts';
import { SmallServers } from '../small-servers.ts';
import type { ScriptedPeer } from './scripted-peer.ts';

export function smallServerRules(stage: number): void {
  describe(`the rules of the small server of stage ${stage}`, () => {
    const start = SmallServers.forEachTest(stage);
    if (stage < 4) naiveRules(start);
    if (stage >= 4) logRules(start, stage);
    if (stage >= 5) clockRules(start);
    if (stage >= 5) readRules(start);
    if (stage >= 6) voteRules(start);
    if (stage >= 7) snapshotRules(start);
  });
}

type Start = ReturnType<typeof SmallServers.forEachTest>;

/** The AppendEntries with which the leader of term 1 sets /a in the entry at `index`, and commits it. */
export function appendOf(index: number, value: string): AppendEntries {
  const entries = [{ index, term: 1, command: { op: 'set', key: '/a', value }, size: 64 }];
  return {
    type: 'append',
    term: 1,
    prevIndex: index - 1,
    prevTerm: Math.min(1, index - 1),
    entries,
    commit: index,
  };
}

export function voteRequestOf(term: number): RequestVote {
  return { type: 'request-vote', term, pre: false, transfer: false, lastIndex: 0, lastTerm: 0 };
}

/** Starts n2 as the only real node, without a clock. The test plays n1, which leads, and n3. */
export async function startWithScriptedPeers(start: Start) {
  const cluster = await start(3, { running: ['n2'], isClockStopped: true });
  const [n1, n3] = [cluster.script('n1'), cluster.script('n3')];
  const link = async () => {
    await n1.link(cluster.addressOf('n1'), cluster.addressOf('n2'));
    await n3.link(cluster.addressOf('n3'), cluster.addressOf('n2'));
  };
  await link();
  const restartAfterPowerFailure = async () => {
    await cluster.cutPower('n2');
    await eventually('n2 has disconnected', () => n1.isDisconnected && n3.isDisconnected);
    await cluster.start('n2');
    await link();
  };
  return { cluster, n1, n3, restartAfterPowerFailure };
}

async function expectSilenceUntilCrash(peer: ScriptedPeer): Promise<void> {
  await eventually(
    'n2 has answered or lost its power',
    () => peer.isDisconnected || peer.received.length > 0,
  );
  expect(peer.received, 'the messages that n2 sent before its fsync').to.deep.equal([]);
}

/** Sends a request, and returns its reply only if the server does not wait for another node. */
async function promptReplyTo(
  cluster: SmallServers,
  id: string,
  request: object,
  meanwhile?: () => Promise<void>,
): Promise<Reply | undefined> {
  const client = await LineClient.connect(cluster.addressOf(id));
  client.send(request);
  await meanwhile?.();
  // Each of these takes the server at least one iteration of its event loop.
  for (let count = 0; count < 5; count += 1) await cluster.request(id, { op: 'ping' });
  const line = await client.nextLine(0);
  client.reset();
  return line === undefined ? undefined : JSON.parse(line);
}

/** `nc -N` closes its half of the connection at once, and a write has to wait for other nodes before its reply. */
async function expectReplyAfterHalfClose(cluster: SmallServers, leader: string): Promise<void> {
  const client = await LineClient.connect(cluster.addressOf(leader), { halfOpen: true });
  client.send({ op: 'set', key: '/nc', value: '' });
  client.end();
  expect(await client.readUntilClosed(), 'the replies after a half-close').to.have.length(1);
  await client.close();
}

function naiveRules(start: Start): void {
  slow.it('a write does not wait forever if its follower is silent', async () => {
    const cluster = await start(2);
    await cluster.set('/a', '1', ['n1']);
    cluster.pause('n2');
    const write = { op: 'set', key: '/a', value: '2' };
    expect((await cluster.request('n1', write)).error, 'the error from n1').to.include({
      code: 'NO_QUORUM',
      definite: false,
    });
  });

  slow.it('a waiting write fails as soon as the connection to its follower closes', async () => {
    const cluster = await start(2);
    await cluster.set('/a', '1', ['n1']);
    cluster.pause('n2');
    const reply = await promptReplyTo(cluster, 'n1', { op: 'set', key: '/a', value: '2' }, async () => {
      await cluster.request('n1', { op: 'ping' });
      await cluster.kill('n2');
    });
    expect(reply?.error?.code, 'the reply before the timeout').to.equal('NO_QUORUM');
  });

  slow.it('only the leader takes a write, and acknowledges it only once a majority has it', async () => {
    const cluster = await start(2);
    await cluster.set('/a', '1', ['n1']);
    expect(await cluster.localValue('n2', '/a'), 'the value of /a at n2').to.equal('1');
    await expectReplyAfterHalfClose(cluster, 'n1');
    const write = { op: 'set', key: '/a', value: '2' };
    expect((await cluster.request('n2', write)).error, 'the error from n2').to.include({
      code: 'NOT_LEADER',
    });
    await cluster.kill('n2');
    expect((await cluster.request('n1', write)).error, 'the error from n1').to.include({ code: 'NO_QUORUM' });
    expect(await cluster.localValue('n1', '/a'), 'the value of /a at n1').to.equal('1');
  });
}

function logRules(start: Start, stage: number): void {
  slow.it('a follower acknowledges an entry only once it would survive a power failure', async () => {
    const { cluster, n1, restartAfterPowerFailure } = await startWithScriptedPeers(start);
    n1.send(appendOf(1, 'durable'));
    await n1.next('appended');
    await restartAfterPowerFailure();
    n1.send({ ...appendOf(2, ''), entries: [] });
    const response = await n1.next('appended', 'append-refused');
    expect(response, 'the response about entry 1 after the power failure').to.include({
      type: 'appended',
      match: 1,
    });
    expect(await cluster.localValue('n2', '/a'), 'the value of /a at n2').to.equal('durable');
    cluster.cutPowerAtNextSync('n2');
    n1.send(appendOf(2, 'lost'));
    await expectSilenceUntilCrash(n1);
  });

  const requests = stage >= 5 ? 'writes and reads' : 'writes';
  slow.it(
    `a leader serves ${requests} only with a majority, and brings a follower that returns up to date`,
    async () => {
      const cluster = await start(2);
      await cluster.set('/a', '1');
      const leader = await cluster.leader();
      const follower = leader === 'n1' ? 'n2' : 'n1';
      await cluster.waitForValue(leader, '/a', '1');
      await expectReplyAfterHalfClose(cluster, leader);
      await cluster.kill(follower);
      const write = await promptReplyTo(cluster, leader, { op: 'set', key: '/a', value: '2' });
      expect(write ?? {}, 'the reply to a write without a majority').not.to.include({ ok: true });
      expect(await cluster.localValue(leader, '/a'), 'the applied value').to.equal('1');
      if (stage >= 5) {
        const read = await promptReplyTo(cluster, leader, { op: 'get', key: '/a' });
        expect(read ?? {}, 'the reply to a read without a majority').not.to.include({ ok: true });
      }
      await cluster.start(follower);
      await cluster.set('/b', '3');
      await cluster.waitForValue(follower, '/b', '3');
    },
  );
}

/** Starts n1 without a clock, and ticks it until it leads. The test plays n2, which grants its vote and nothing else. */
async function startLeader(start: Start) {
  const cluster = await start(2, { running: ['n1'], isClockStopped: true });
  const n2 = cluster.script('n2');
  n2.onMessage = message => {
    if (message.type === 'request-vote')
      n2.send({ type: 'vote', term: message.term, pre: message.pre, granted: true });
    else n2.received.push(message);
  };
  await n2.link(cluster.addressOf('n2'), cluster.addressOf('n1'));
  for (let ticks = 0; (await cluster.request('n1', { op: 'status' })).role !== 'leader'; ticks += 1) {
    expect(ticks, 'the ticks without a leader').to.be.below(1_000);
    await cluster.tick('n1');
  }
  /** The types of the messages since the last call. The pings let the server finish what it can do without a tick. */
  const takeSent = async () => {
    for (let count = 0; count < 5; count += 1) await cluster.request('n1', { op: 'ping' });
    return n2.received.splice(0).map(({ type }) => type);
  };
  await takeSent();
  return { cluster, n2, takeSent };
}

function clockRules(start: Start): void {
  slow.it('an idle leader sends a heartbeat in every interval (§5.2)', async () => {
    const { cluster, takeSent } = await startLeader(start);
    expect(cluster.output, 'the output of the servers').to.include(
      `n1 would tick every ${DEFAULT_TIMING.tick} ms`,
    );
    for (let ticks = 0; ticks < DEFAULT_TIMING.heartbeatTicks; ticks += 1) await cluster.tick('n1');
    expect(await takeSent(), 'the messages of one interval').to.include('heartbeat');
  });

  slow.it(
    ourChoice('a leader repeats its AppendEntries without a timeout when a follower connects again'),
    async () => {
      const { cluster, n2, takeSent } = await startLeader(start);
      await n2.dial(cluster.addressOf('n1'));
      expect(await takeSent(), 'the messages after the new connection').to.include('append');
    },
  );
}

function readRules(start: Start): void {
  slow.it('a follower serves a read only once it has applied what the leader has committed', async () => {
    const { cluster, n1 } = await startWithScriptedPeers(start);
    n1.send(appendOf(1, 'old'));
    await n1.next('appended');
    for (const request of [{ op: 'get', key: '/a' }, { op: 'list' }]) {
      const reply = await promptReplyTo(cluster, 'n2', request);
      expect(reply ?? {}, `the reply to ${request.op} without a read index`).not.to.include({ ok: true });
    }
    // The leader has committed entry 2, but n2 receives it only after the read index.
    n1.onMessage = message => {
      if (message.type === 'read-index') n1.send({ ...message, type: 'read-index-answer', index: 2 });
    };
    const early = await promptReplyTo(cluster, 'n2', { op: 'get', key: '/a' });
    expect(early ?? {}, 'the reply before the read index is applied').not.to.include({ ok: true });
    n1.send(appendOf(2, 'new'));
    expect(await cluster.succeed({ op: 'get', key: '/a' }, ['n2']), 'the reply of n2 to a read').to.include({
      value: 'new',
    });
  });
}

function voteRules(start: Start): void {
  slow.it('the election timeout is random, so that a split vote does not repeat itself (§5.2)', async () => {
    const { cluster, n1 } = await startWithScriptedPeers(start);
    const timeouts = new Set<number>();
    // Twelve equal draws from ten values are as good as impossible.
    for (let round = 0; round < 12 && timeouts.size < 2; round += 1) {
      let ticks = 0;
      for (; n1.received.length === 0; ticks += 1) {
        expect(ticks, 'the ticks without an election').to.be.below(1_000);
        await cluster.tick('n2');
      }
      await n1.next('request-vote');
      timeouts.add(ticks);
    }
    expect([...timeouts], 'the different timeouts, in ticks').to.have.length(2);
  });

  slow.it(
    'a node grants a vote only once it would survive a power failure, and then denies it to others',
    async () => {
      const { cluster, n1, n3, restartAfterPowerFailure } = await startWithScriptedPeers(start);
      n1.send(voteRequestOf(5));
      expect(await n1.next('vote'), 'the response to the RequestVote of n1').to.include({
        term: 5,
        granted: true,
      });
      await restartAfterPowerFailure();
      n3.send(voteRequestOf(5));
      expect(await n3.next('vote'), 'a second vote in term 5').to.include({ term: 5, granted: false });
      cluster.cutPowerAtNextSync('n2');
      n3.send(voteRequestOf(6));
      await expectSilenceUntilCrash(n3);
    },
  );
}

function snapshotRules(start: Start): void {
  slow.it(
    'a follower that lacks compacted entries gets a snapshot, which survives a power failure',
    async () => {
      const cluster = await start(3, { running: ['n1', 'n2'] });
      const running = ['n1', 'n2'];
      await cluster.set('/early', 'x', running);
      // Either node may lead by the time that n3 starts, so both must have discarded their first entries.
      await eventually('both nodes have compacted their logs', async () => {
        await cluster.setMany(await cluster.leader(running), 100);
        const statuses = await Promise.all(running.map(id => cluster.request(id, { op: 'status' })));
        return statuses.every(({ log }) => log.first > 1);
      });
      await cluster.start('n3');
      await cluster.waitForValue('n3', '/early', 'x');
      await Promise.all(cluster.founders.map(id => cluster.cutPower(id)));
      await cluster.start('n3');
      expect(await cluster.localValue('n3', '/early'), 'the value in the snapshot').to.equal('x');
    },
  );
}
