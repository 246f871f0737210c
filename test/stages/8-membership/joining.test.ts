import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster, UNREACHABLE_ADDRESS } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

describe(
  'stage 8: adding a node',
  simulated(() => {
    allowWarnings('refused');
    let cluster: TestCluster;

    beforeEach(async () => {
      cluster = await TestCluster.of('n1', 'n2');
    });
    afterEach(() => cluster.close());

    const rolesAt = async (id: string) => {
      const { members } = await cluster.request(id, { op: 'members' });
      return Object.fromEntries(
        members.map(({ id: node, role }: { id: string; role: string }) => [node, role]),
      );
    };

    slow.it('a new node is a learner: it gets all data and serves reads, but does not vote', async () => {
      await cluster.set('n1', '/a', '1');
      await cluster.start('n3');
      expect(await cluster.status('n3')).to.include({ role: 'uninitialised' });
      const reply = await cluster.addLearner('n3', 'n2');
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      expect(reply.members).to.have.length(3);
      await eventually('n3 is a learner', async () => (await cluster.status('n3')).role === 'learner');
      await eventually('n3 has the value', async () => {
        const { value } = await cluster.request('n3', { op: 'get', key: '/a', read: 'stale' });
        return value === '1';
      });
      expect((await cluster.request('n3', { op: 'get', key: '/a' })).value).to.equal('1');
      expect(await rolesAt('n3')).to.deep.equal({ n1: 'voter', n2: 'voter', n3: 'learner' });
      expect(await cluster.set('n3', '/b', '2')).to.include({ ok: true });
      await cluster.waitForEqualState('n1', 'n2', 'n3');
      const leader = await cluster.leader();
      const { members } = await cluster.status(leader);
      expect(members.find(({ id }: { id: string }) => id === 'n3')).to.include({
        role: 'learner',
        active: true,
      });
    });

    long.it('a node that joined later can add further nodes once it is the leader', async () => {
      await cluster.start('n3');
      await cluster.addLearner('n3');
      await cluster.setVoters(['n1', 'n2', 'n3']);
      await cluster.elect('n3');
      await cluster.start('n4');
      expect((await cluster.addLearner('n4', 'n3')).ok).to.equal(true);
      const reply = await cluster.setVoters(['n1', 'n2', 'n3', 'n4'], 'n3');
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      await cluster.waitForEqualState('n1', 'n2', 'n3', 'n4');
    });

    it('a learner becomes a voter with change-membership, and then counts towards the majority', async () => {
      await cluster.start('n3');
      await cluster.addLearner('n3');
      const reply = await cluster.setVoters(['n1', 'n2', 'n3'], 'n1');
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      expect(await rolesAt('n1')).to.deep.equal({ n1: 'voter', n2: 'voter', n3: 'voter' });
      const leader = await cluster.leader();
      await cluster.stop(leader === 'n1' ? 'n2' : 'n1');
      await eventually('two of three are enough', async () => (await cluster.set('n3', '/a', '1')).ok);
    });

    long.it(
      'add-learner rejects a node with a wrong address, id or cluster, and appends no entry',
      async () => {
        await cluster.start('n3');
        const other = await TestCluster.of('n9');
        try {
          const before = (await cluster.status(await cluster.leader())).log.last;
          for (const [node, code] of [
            [{ id: 'n3', address: UNREACHABLE_ADDRESS }, 'NODE_UNREACHABLE'],
            [{ id: 'n4', address: cluster.address('n3') }, 'UNKNOWN_NODE'],
            [{ id: 'n4', address: cluster.address('n1') }, 'BAD_REQUEST'],
            [{ id: 'n9', address: other.address('n9') }, 'CLUSTER_MISMATCH'],
          ] as const) {
            const { error } = await cluster.request('n1', { op: 'add-learner', node });
            expect(error, JSON.stringify(node)).to.include({ code, definite: true });
          }
          expect((await cluster.status(await cluster.leader())).log.last).to.equal(before);
          expect(await cluster.status('n3')).to.include({ role: 'uninitialised' });
          expect(await other.status('n9')).to.include({ role: 'leader' });
        } finally {
          await other.close();
        }
      },
    );

    long.it('adding a node is idempotent', async () => {
      await cluster.start('n3');
      await cluster.addLearner('n3');
      const readded = await cluster.addLearner('n3');
      expect(readded.ok, JSON.stringify(readded)).to.equal(true);
      expect(readded.members).to.have.length(3);
    });

    long.it('a learner that restarts with an empty log is still a learner', async () => {
      await cluster.start('n3');
      await cluster.addLearner('n3');
      await cluster.stop('n3');
      await cluster.start('n3');
      await eventually('n3 is a learner again', async () => (await cluster.status('n3')).role === 'learner');
      await cluster.waitForEqualState('n1', 'n2', 'n3');
    });

    long.it(
      'a member that has lost its data cannot be added again under the same id until it is removed',
      async () => {
        await cluster.start('n3');
        await cluster.addLearner('n3');
        await cluster.setVoters(['n1', 'n2', 'n3']);
        await cluster.stop('n3');
        cluster.node('n3').wipe();
        await cluster.start('n3');
        const { error } = await cluster.addLearner('n3', 'n1');
        expect(error).to.include({ code: 'CLUSTER_MISMATCH', definite: true });
        expect(error?.message).to.contain('remove-node').and.to.contain('rejoin');
        expect(await cluster.status('n3')).to.include({ role: 'uninitialised' });
        await eventually('n3 reports that it lost its data', async () =>
          /lost its data/.test((await cluster.status('n3')).notice),
        );
        expect((await cluster.remove('n3', 'n1')).ok).to.equal(true);
        await cluster.start('n4');
        expect((await cluster.addLearner('n4', 'n1')).ok).to.equal(true);
        expect((await cluster.setVoters(['n1', 'n2', 'n4'], 'n1')).ok).to.equal(true);
      },
    );

    long.it(
      'a node with data from an earlier cluster is rejected, even if both clusters had the same initial members',
      async () => {
        await cluster.start('n3');
        await cluster.addLearner('n3');
        await cluster.set('n1', '/a', 'of the earlier');
        await cluster.waitForEqualState('n1', 'n2', 'n3');
        const nodes = ['n1', 'n2'].map(id => ({ id, address: cluster.address(id) }));
        await Promise.all(['n1', 'n2', 'n3'].map(id => cluster.stop(id)));
        for (const id of ['n1', 'n2']) {
          cluster.node(id).wipe();
          await cluster.start(id, { nodes });
        }
        await cluster.leader('n1', 'n2'); // if n3 started first, it would report that n1 and n2 lost their data
        await cluster.start('n3');
        await cluster.set('n1', '/b', 'of the later');
        const { error } = await cluster.addLearner('n3', 'n1');
        expect(error).to.include({ code: 'CLUSTER_MISMATCH', definite: true });
        expect(error?.message).to.contain('another cluster').and.to.contain('keep its data directory');
        expect(error?.message, 'status takes it for one sentence').not.to.contain('; ');
        expect(await rolesAt('n1')).to.deep.equal({ n1: 'voter', n2: 'voter' });
        expect((await cluster.status('n1')).origin).to.not.equal((await cluster.status('n3')).origin);
        await cluster.stop('n3');
        cluster.node('n3').wipe();
        await cluster.start('n3');
        expect((await cluster.addLearner('n3', 'n1')).ok).to.equal(true);
        await cluster.waitForEqualState('n1', 'n2', 'n3');
      },
    );

    long.it('add-learner updates the address of an existing member', async () => {
      await cluster.start('n3');
      await cluster.addLearner('n3');
      await cluster.setVoters(['n1', 'n2', 'n3']);
      await cluster.stop('n3');
      cluster.node('n3').address = '';
      await cluster.start('n3');
      const reply = await cluster.addLearner('n3', 'n1');
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      expect(reply.members).to.deep.include.members([
        { ...reply.members.find(({ id }: { id: string }) => id === 'n3'), address: cluster.address('n3') },
      ]);
      expect(await rolesAt('n1')).to.deep.equal({ n1: 'voter', n2: 'voter', n3: 'voter' });
      await cluster.set('n1', '/a', '1');
      await cluster.waitForEqualState('n1', 'n2', 'n3');
    });

    long.it(
      'an initial member that has lost its data does not vote, even after the others have restarted',
      async () => {
        const nodes = ['n1', 'n2'].map(id => ({ id, address: cluster.address(id) }));
        expect((await cluster.set('n1', '/a', '1')).ok).to.equal(true);
        await cluster.stop('n2');
        cluster.node('n2').wipe();
        await cluster.stop('n1');
        await cluster.start('n1');
        await cluster.start('n2', { nodes });
        // n1 has recorded a different data directory for n2.
        await eventually('n2 reports that it lost its data', async () =>
          /^n2 has lost its data.* rejoin/.test((await cluster.status('n2')).notice),
        );
        const { error } = await cluster.request('n1', { op: 'set', key: '/b', value: '1', timeout: 1_000 });
        expect(error?.code).to.be.oneOf(['NO_LEADER', 'TIMEOUT']);
        expect((await cluster.request('n1', { op: 'get', key: '/a', read: 'stale' })).value).to.equal('1');
        expect(await cluster.status('n2')).to.include({ role: 'uninitialised', lost: true });
      },
    );

    long.it(
      'with access control on, a member that cannot authenticate can be added again, and moved',
      async () => {
        const leader = await cluster.leader();
        const id = leader === 'n1' ? 'n2' : 'n1';
        const client = await LineClient.connect(cluster.address(leader));
        client.send(
          { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true },
          { op: 'access', on: true },
          { op: 'auth', user: 'root', password: 'root' },
          { op: 'add-learner', node: { id, address: cluster.address(id) } },
        );
        const [, , , retry] = await client.readReplies(4);
        expect(retry).to.include({ ok: true });
        // Adding an existing member again is how its address is updated after a move.
        const address = cluster.address(id).replace('127.0.0.1', 'localhost');
        const { error } = await client.request({ op: 'add-learner', node: { id, address } });
        expect(error).to.equal(undefined);
        await client.close();
      },
    );

    long.it(
      'with access control on, a node that has data but is no longer a member can be added again',
      async () => {
        await cluster.start('n3');
        await cluster.addLearner('n3');
        const client = await LineClient.connect(cluster.address(await cluster.leader()));
        await client.request({ op: 'set-user', user: 'root', hash: cheapHash('root'), all: true });
        await client.request({ op: 'access', on: true });
        await client.request({ op: 'auth', user: 'root', password: 'root' });
        await eventually('n3 enforces access control', async () => !(await cluster.status('n3')).ok);
        expect(await client.request({ op: 'remove-node', node: 'n3' })).to.include({ ok: true });
        const node = { id: 'n3', address: cluster.address('n3') };
        expect((await client.request({ op: 'add-learner', node })).error).to.equal(undefined);
        await eventually('n3 follows again', async () => {
          const { members, log } = await client.request({ op: 'status' });
          return members[2].match === log.last;
        });
        await client.close();
      },
    );

    long.it('a member is not added again while another cluster refuses requests at its address', async () => {
      const otherCluster = { data: cluster.path('other') };
      await cluster.start('n3', otherCluster);
      await cluster.initialise('n3');
      await cluster.request('n3', { op: 'set-user', user: 'root', hash: cheapHash('root'), all: true });
      expect(await cluster.request('n3', { op: 'access', on: true })).to.include({ ok: true });
      await cluster.stop('n3');
      await cluster.start('n3');
      expect(await cluster.addLearner('n3', 'n1')).to.include({ ok: true });
      await cluster.stop('n3');
      await cluster.start('n3', otherCluster);
      const leader = await cluster.leader('n1', 'n2');
      await eventually(
        'n3 is inactive',
        async () => (await cluster.status(leader)).members[2].active === false,
      );
      const { error } = await cluster.addLearner('n3', leader);
      expect(error?.code).to.equal('UNAUTHENTICATED');
      expect(error?.message).to.contain(`n3 at ${cluster.address('n3')} requires peer authentication`);
    });
  }),
);
