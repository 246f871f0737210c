import { expect } from 'chai';
import { createBackend } from '../../../cli/console/backend.ts';
import { slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { callerOf } from './console-requests.ts';

slow.describe(
  'a rename in the console',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const call = callerOf(createBackend(() => cluster.client()));
    const listing = async () => (await cluster.run('list', '/', '--values')).out;

    beforeEach(async () => {
      await cluster.client().set('/app/db', '{"port":1}');
      await cluster.client().set('/app/db/host', 'pg');
      await cluster.client().set('/app/dbs', 'other');
    });

    it('moves the key and those below it in one revision, with their values as they are', async () => {
      const names = { from: '/app/db', to: '/app/database' };
      expect(await call('reviewRename', names)).to.deep.equal({ keys: 2, warnings: [], rejections: [] });
      const { rev } = await call('rename', { ...names, message: 'clearer' });
      expect(await listing()).to.equal(
        '/app/database\t{"port":1}\n/app/database/host\tpg\n/app/dbs\tother\n',
      );
      const { events } = await cluster.client().history('/app/database/host');
      expect(events[0]).to.include({ rev, message: 'clearer' });
    });

    it('removes a trailing space from a name, unless other keys begin like it', async () => {
      const names = { from: '/app/workers ', to: '/app/workers' };
      for (const key of [names.from, '/app/workers 2']) await cluster.client().set(key, '4');
      expect(String((await call('reviewRename', names)).rejections)).to.include('letter or digit');
      await cluster.client().remove('/app/workers 2');
      await call('rename', { ...names, message: '' });
      expect(await listing())
        .to.include('/app/workers\t4\n')
        .and.not.include('workers ');
    });

    for (const [from, to, reason] of [
      ['/app/db', '/app/dbs', 'exists'],
      ['/app/db', '/app/db/inner', 'overlap'],
      ['/app/db', '/app/new/', 'letter or digit'],
      ['/app/none', '/app/new', 'no key'],
      ['/app/dbs', '/app/port', 'integer'],
      ['/app/token', '/app/public', 'mask'],
    ] as const)
      it(`of ${from} to ${to} is refused, as in move`, async () => {
        const schema = { properties: { port: { type: 'integer' } } };
        await cluster.client().setPolicy('/app/', { schema, sensitive: ['token'] });
        await cluster.client().set('/app/token', 'unseen');
        const before = await listing();
        expect(String((await call('reviewRename', { from, to })).rejections)).to.include(reason);
        expect((await failureOf(call('rename', { from, to, message: '' }))).message).to.include(reason);
        expect((await cluster.run('move', from, to)).status).not.to.equal(0);
        expect(await listing()).to.equal(before);
      });

    it('warns of a policy that the key leaves', async () => {
      await cluster.client().setPolicy('/app/', { keepVersions: 3 });
      const { warnings } = await call('reviewRename', { from: '/app/dbs', to: '/other/dbs' });
      expect(String(warnings)).to.include('no versions are kept');
    });
  }),
);
