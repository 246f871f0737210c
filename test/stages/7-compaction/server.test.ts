import { expect } from 'chai';
import { long, slow } from '../../shared/long.ts';
import { smallServerRules } from '../../shared/small-server/rules.ts';
import { SmallServers } from '../../shared/small-servers.ts';

smallServerRules(7);

describe('the small server of stage 7', () => {
  const start = SmallServers.forEachTest(7);

  slow.it(
    'a node compacts its log, and restarts from the snapshot with the same revisions after a power failure',
    async () => {
      const cluster = await start(1);
      await cluster.set('/early', 'x');
      for (let count = 1; count <= 105; count += 1) await cluster.set('/a', String(count));
      const list = { op: 'list', values: true };
      const before = await cluster.succeed(list);
      await cluster.cutPower('n1');
      await cluster.start('n1');
      expect(await cluster.succeed(list), 'the keys after the restart').to.deep.equal(before);
      expect(await cluster.succeed({ op: 'status' }), 'the status after the restart').to.have.nested.property(
        'log.first',
        101,
      );
    },
  );

  slow.it('an installed snapshot replaces the keys of a follower, and keeps their order', async () => {
    const cluster = await start(3);
    const running = ['n1', 'n2'];
    await cluster.set('/removed', 'x');
    await cluster.waitForValue('n3', '/removed', 'x');
    await cluster.kill('n3');
    await cluster.succeed({ op: 'remove', key: '/removed' }, running);
    for (const key of ['/\u{1f6a3}', '/\uffff']) await cluster.set(key, 'x', running);
    for (let count = 1; count <= 250; count += 1) await cluster.set('/a', String(count), running);
    await cluster.start('n3');
    const list = { op: 'list', values: true };
    expect(await cluster.succeed(list, ['n3']), 'the keys at n3').to.deep.equal(
      await cluster.succeed(list, running),
    );
  });

  long.it('the membership cannot be changed', async () => {
    const cluster = await start(1);
    const { error } = await cluster.request('n1', { op: 'change-membership', members: ['n1'] });
    expect(error, 'the error for an unknown operation').to.include({ code: 'UNKNOWN_OP' });
    expect(error?.message, 'its message').to.include('npx raftline lab 7');
  });
});
