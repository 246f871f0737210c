import { expect } from 'chai';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

describe(
  'stage 8: removing a node',
  simulated(() => {
    allowWarnings('refused');
    let cluster: TestCluster;

    beforeEach(async () => {
      cluster = await TestCluster.of('n1', 'n2', 'n3');
    });
    afterEach(() => cluster.close());

    const others = (id: string) => ['n1', 'n2', 'n3'].filter(other => other !== id);

    for (const role of ['follower', 'leader']) {
      slow.it(`a removed ${role} knows that it was removed, and does not disturb the others`, async () => {
        const leader = await cluster.leader();
        const [follower = ''] = others(leader);
        const removedId = role === 'leader' ? leader : follower;
        const remaining = others(removedId);
        const reply = await cluster.remove(removedId, leader);
        expect(reply.ok, JSON.stringify(reply)).to.equal(true);
        expect(reply.members.map(({ id }: { id: string }) => id)).to.have.members(remaining);
        // A removed leader keeps leading until another node has taken over.
        await eventually('the node knows of its removal, and does not lead', async () => {
          const { removed, role: now } = await cluster.status(removedId);
          return removed === true && now === 'learner';
        });
        expect((await cluster.status(removedId)).notice).to.contain('was removed');
        const newLeader = await cluster.leader(...remaining);
        const { term } = await cluster.status(newLeader);
        expect(await cluster.set(newLeader, '/a', '1')).to.include({ ok: true });
        await cluster.stop(removedId);
        await cluster.start(removedId);
        await eventually(
          'the node learns of its removal again',
          async () => (await cluster.status(removedId)).removed === true,
        );
        for (let count = 0; count < 30; count += 1)
          expect((await cluster.set(remaining[0] ?? '', '/a', String(count))).ok).to.equal(true);
        expect(await cluster.status(newLeader)).to.include({ role: 'leader', term });
      });
    }

    long.it('a removed node rejects requests with NOT_LEADER', async () => {
      const leader = await cluster.leader();
      const [removed = ''] = others(leader);
      await cluster.stop(removed);
      await cluster.remove(removed, leader);
      await cluster.start(removed);
      // The removed node forwards requests as long as the leader contacts it, and may do so again after a first
      // rejection.
      let errors: Reply['error'][] = [];
      await eventually('the removed node rejects writes', async () => {
        const change = await cluster.set(removed, '/a', '1');
        const read = await cluster.request(removed, { op: 'get', key: '/a' });
        errors = [change.error, read.error];
        return errors.every(error => error?.code === 'NOT_LEADER');
      });
      for (const error of errors) expect(error).to.include({ definite: true, retry: true, leader: null });
    });

    long.it('a removed node cancels its watches with the revision at which to resume', async () => {
      const leader = await cluster.leader();
      const [removed = ''] = others(leader);
      const watcher = await LineClient.connect(cluster.address(removed));
      const { watch, rev = 0 } = await watcher.request({ op: 'watch', prefix: '' });
      await cluster.remove(removed, leader);
      const { closed } = JSON.parse(await watcher.readLine());
      expect(closed).to.include({ code: 'NOT_LEADER', removed: true, resume: rev + 1 });
      const rewatch = await watcher.request({ op: 'watch', prefix: '', from: rev + 1 });
      expect(rewatch.error, `instead of ${watch}`).to.include({ code: 'NOT_LEADER', removed: true });
      await watcher.close();
    });

    long.it('a removed node that is added again can keep its data', async () => {
      const leader = await cluster.leader();
      const [removed = ''] = others(leader);
      await cluster.remove(removed, leader);
      await eventually(
        'the node knows of its removal',
        async () => (await cluster.status(removed)).removed === true,
      );
      // The node still knows of its removal after the removal entry is compacted.
      const limits = { entries: 1_000_000, bytes: 1_000_000_000, tail: 0 };
      await cluster.stop(removed);
      await cluster.start(removed, { limits });
      expect((await cluster.request(removed, { op: 'snapshot' })).ok).to.equal(true);
      expect(await cluster.status(removed)).to.include({ removed: true });
      await cluster.stop(removed);
      await cluster.start(removed, { limits });
      expect(await cluster.status(removed)).to.include({ removed: true });
      expect((await cluster.addLearner(removed, leader)).ok).to.equal(true);
      expect((await cluster.setVoters(['n1', 'n2', 'n3'], leader)).ok).to.equal(true);
      await eventually(
        'the node is a voter again',
        async () => (await cluster.status(removed)).role === 'follower',
      );
      expect(await cluster.status(removed)).to.not.have.property('removed');
    });

    long.it('a removed node that is added again with an empty directory gets all data', async () => {
      const leader = await cluster.leader();
      const [removed = ''] = others(leader);
      await cluster.set(leader, '/a', '1');
      await cluster.waitForEqualState('n1', 'n2', 'n3');
      await cluster.stop(removed);
      cluster.node(removed).wipe();
      const nodes = ['n1', 'n2', 'n3'].map(id => ({ id, address: cluster.address(id) }));
      await cluster.start(removed, { nodes });
      // The wiped node has a member's id and believes that it is that member, but its data directory is new.
      const { error } = await cluster.addLearner(removed, leader);
      expect(error).to.include({ code: 'CLUSTER_MISMATCH', definite: true });
      expect(error?.message).to.contain('remove-node');
      expect((await cluster.remove(removed, leader)).ok).to.equal(true);
      await cluster.stop(removed);
      cluster.node(removed).wipe();
      await cluster.start(removed);
      expect((await cluster.addLearner(removed, leader)).ok).to.equal(true);
      const reply = await cluster.setVoters(['n1', 'n2', 'n3'], leader);
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      await cluster.waitForEqualState('n1', 'n2', 'n3');
    });

    long.it('removing a node is idempotent, and an unknown node is rejected', async () => {
      const leader = await cluster.leader();
      const [removed = ''] = others(leader);
      expect((await cluster.remove(removed, leader)).ok).to.equal(true);
      expect((await cluster.remove(removed, leader)).ok).to.equal(true);
      expect((await cluster.remove('n7', leader)).error).to.include({ code: 'UNKNOWN_NODE', definite: true });
    });

    slow.it('the last voter cannot be removed', async () => {
      const leader = await cluster.leader();
      expect((await cluster.setVoters([leader])).ok).to.equal(true);
      const { error } = await cluster.remove(leader, leader);
      expect(error).to.include({ code: 'BAD_REQUEST', definite: true });
      expect((await cluster.set(leader, '/a', '1')).ok).to.equal(true);
    });
  }),
);

describe(
  'stage 8: changing the voters',
  simulated(() => {
    allowWarnings('refused');
    let cluster: TestCluster;

    beforeEach(async () => {
      cluster = await TestCluster.of('n1', 'n2', 'n3');
    });
    afterEach(() => cluster.close());

    slow.it('a voter must already be a member', async () => {
      const { error } = await cluster.setVoters(['n1', 'n2', 'n8']);
      expect(error).to.include({ code: 'UNKNOWN_NODE', definite: true });
      expect(error?.message).to.contain('add-learner');
    });

    for (const [members, message] of [
      [[], 'non-empty'],
      [['n1', 'n1'], 'twice'],
      ['n1', 'list'],
      [[1], 'node id'],
    ] as const) {
      it(`a change to the voters ${JSON.stringify(members)} is rejected`, async () => {
        const { error } = await cluster.request('n1', { op: 'change-membership', members });
        expect(error).to.include({ code: 'BAD_REQUEST', definite: true });
        expect(error?.message).to.contain(message);
      });
    }

    long.it(
      'a membership change that lists the current voters succeeds at once, without a log entry',
      async () => {
        const { last } = (await cluster.status(await cluster.leader())).log;
        expect((await cluster.setVoters(['n3', 'n2', 'n1'])).ok).to.equal(true);
        expect((await cluster.status(await cluster.leader())).log.last).to.equal(last);
      },
    );

    long.it('a change that leaves no reachable majority is rejected, unless it is forced', async () => {
      const leader = await cluster.leader();
      const [removed = '', other = ''] = ['n1', 'n2', 'n3'].filter(id => id !== leader);
      await cluster.stop(removed);
      await eventually('the node is reported as inactive', async () => {
        const { members } = await cluster.status(leader);
        return members.find(({ id }: { id: string }) => id === removed)?.active === false;
      });
      const { error } = await cluster.remove(other, leader);
      expect(error).to.include({ code: 'NO_QUORUM', definite: true });
      expect(error?.message).to.contain(removed).and.to.contain('force');
      expect((await cluster.set(leader, '/a', '1')).ok).to.equal(true);
      const forced = cluster.request(leader, {
        op: 'remove-node',
        node: other,
        force: true,
        timeout: 15_000,
      });
      await eventually('the membership change is in progress', async () => {
        const second = await cluster.request(leader, { op: 'remove-node', node: removed });
        return second.error?.code === 'CHANGE_IN_PROGRESS';
      });
      // The change cannot complete while the stopped node is down. Once that node is back, the leader completes the
      // change.
      await cluster.start(removed);
      await forced;
      await eventually('the membership change is complete', async () => {
        const { members } = await cluster.request(removed, { op: 'members' });
        return members.length === 2 && members.every(({ id }: { id: string }) => id !== other);
      });
      await eventually(
        'the new voters accept writes',
        async () => (await cluster.set(removed, '/a', '2')).ok,
      );
    });

    long.it(
      'a change waits until a new voter has caught up, and changes nothing if it times out',
      async () => {
        await cluster.start('n4');
        await cluster.addLearner('n4');
        await cluster.stop('n4');
        const leader = await cluster.leader();
        await cluster.set(leader, '/a', '1');
        const { last } = (await cluster.status(leader)).log;
        const lateChange = { op: 'change-membership', members: ['n1', 'n2', 'n3', 'n4'], timeout: 1_500 };
        const { error } = await cluster.request(leader, lateChange);
        expect(error).to.include({ code: 'TIMEOUT', definite: true });
        expect(error?.message).to.contain('n4');
        expect((await cluster.status(leader)).log.last).to.equal(last);
        const pending = cluster.setVoters(['n1', 'n2', 'n3', 'n4'], leader);
        await cluster.start('n4');
        expect((await pending).ok).to.equal(true);
      },
    );

    long.it('a learner cannot become the leader', async () => {
      await cluster.start('n4');
      await cluster.addLearner('n4');
      const { error } = await cluster.request('n1', { op: 'transfer-leader', to: 'n4' });
      expect(error).to.include({ code: 'UNKNOWN_NODE', definite: true });
    });
  }),
);
