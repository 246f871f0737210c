import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { long, slow } from '../../shared/long.ts';
import {
  appendOf,
  smallServerRules,
  startWithScriptedPeers,
  voteRequestOf,
} from '../../shared/small-server/rules.ts';
import { SmallServers } from '../../shared/small-servers.ts';

smallServerRules(8);

describe('the small server of stage 8', () => {
  const start = SmallServers.forEachTest(8);

  slow.it('a node joins as a learner, and replaces the only voter', async () => {
    const cluster = await start(1);
    const node = { id: 'n2', address: cluster.addressOf('n2') };
    await cluster.set('/a', '1');
    await cluster.start('n2');
    const { members } = await cluster.succeed({ op: 'add-learner', node });
    expect(members[1], 'the new member').to.include({ ...node, role: 'learner' });
    await cluster.succeed({ op: 'change-membership', members: ['n2'] }, ['n1', 'n2']);
    await cluster.leader(['n2']);
    await cluster.kill('n1');
    expect(await cluster.succeed({ op: 'get', key: '/a' }, ['n2']), 'the reply of n2 to a read').to.include({
      value: '1',
    });
  });

  slow.it('a leader connects to a learner that has never contacted it', async () => {
    const cluster = await start(1);
    const node = { id: 'n2', address: cluster.addressOf('n2') };
    await cluster.succeed({ op: 'add-learner', node });
    const learner = cluster.script('n2');
    await learner.link(node.address, cluster.addressOf('n1'));
    expect(await learner.next('append'), 'the AppendEntries to the learner').to.include({ term: 1 });
  });

  it('a node answers a candidate whose address is only in entries that it lacks', async () => {
    const cluster = await start(3, { running: ['n3'], isClockStopped: true });
    const n4 = cluster.script('n4');
    await n4.dial(cluster.addressOf('n3'));
    n4.send(voteRequestOf(2));
    expect(await n4.next('vote'), 'the response to the RequestVote of n4').to.include({ granted: true });
  });

  slow.it(
    ourChoice('a follower campaigns without a timeout when its leader refuses connections'),
    async () => {
      const { n1, n3 } = await startWithScriptedPeers(start);
      n1.send(appendOf(1, 'x'));
      await n1.next('appended');
      await n1.close();
      expect(await n3.next('request-vote'), 'the RequestVote to n3').to.include({ pre: true, term: 2 });
    },
  );

  slow.it('a follower does not campaign when its leader has only closed a connection', async () => {
    const { cluster, n1 } = await startWithScriptedPeers(start);
    n1.send(appendOf(1, 'x'));
    await n1.next('appended');
    n1.disconnect();
    await n1.link(cluster.addressOf('n1'), cluster.addressOf('n2'));
    expect(await cluster.request('n2', { op: 'status' }), 'the status of n2').to.nested.include({
      role: 'follower',
      'leader.id': 'n1',
    });
  });

  long.it('a node that was down while another joined forms a majority with it', async () => {
    const cluster = await start(3);
    await cluster.kill('n3');
    await cluster.start('n4');
    await cluster.set('/a', '1', ['n1', 'n2']);
    await cluster.succeed({ op: 'add-learner', node: { id: 'n4', address: cluster.addressOf('n4') } }, [
      'n1',
      'n2',
    ]);
    await cluster.succeed({ op: 'change-membership', members: ['n2', 'n3', 'n4'] }, ['n1', 'n2', 'n4']);
    await Promise.all(['n1', 'n2'].map(id => cluster.kill(id)));
    await cluster.start('n3');
    expect(await cluster.succeed({ op: 'get', key: '/a' }, ['n3']), 'the reply of n3 to a read').to.include({
      value: '1',
    });
  });

  slow.it('an invalid change is rejected, and one whose new voter is down is withdrawn', async () => {
    const cluster = await start(1);
    const address = cluster.addressOf('n2');
    await cluster.succeed({ op: 'add-learner', node: { id: 'n2', address } });
    for (const [request, code] of [
      [{ op: 'add-learner', node: null }, 'BAD_REQUEST'],
      [{ op: 'add-learner', node: { id: 'n3', address: 'nowhere' } }, 'BAD_REQUEST'],
      [{ op: 'add-learner', node: { id: 'n3', address } }, 'BAD_REQUEST'],
      [{ op: 'change-membership', members: [] }, 'BAD_REQUEST'],
      [{ op: 'change-membership', members: ['n1'], expect: ['n2'] }, 'BAD_REQUEST'],
      [{ op: 'change-membership', members: ['constructor'] }, 'UNKNOWN_NODE'],
      [{ op: 'change-membership', members: ['n1', 'n2'] }, 'TIMEOUT'],
    ] as const)
      expect((await cluster.request('n1', request)).error, JSON.stringify(request)).to.include({
        code,
        definite: true,
      });
    await cluster.succeed({ op: 'change-membership', members: ['n1'] });
    const { error } = await cluster.request('n1', { op: 'remove-node', node: 'n2' });
    expect(error?.message, 'the error for an operation of the production node').to.match(
      /add-learner, change-membership.*npx raftline lab 8/,
    );
  });

  long.it('a node that has lost its majority can neither write nor remove the lost node', async () => {
    const cluster = await start(2);
    await cluster.set('/a', '1');
    await cluster.kill('n2');
    for (const request of [
      { op: 'change-membership', members: ['n1'] },
      { op: 'set', key: '/a', value: '2' },
    ])
      expect(await cluster.request('n1', request), `the reply of n1 to ${request.op}`).to.include({
        ok: false,
      });
  });
});
