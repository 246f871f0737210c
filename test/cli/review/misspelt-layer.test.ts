import { rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { findSlips } from '../../../client/config/misspelt-layer.ts';
import { contextOfClient } from '../../../client/config/target.ts';
import { logIn, PASSWORD } from '../../shared/features.ts';
import { slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

const MANIFEST = `layers:
  /shop/common/: { file: a.yaml }
  /shop/production/: { file: a.yaml, base: /shop/common/ }
  /shop/staging/: { file: a.yaml }
  /shop/shard-1/: { file: a.yaml }
  /shop/eu-a/: { file: a.yaml }
`;

slow.describe(
  'an empty directory near applied layers',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;
    collectProcessWarnings(/the settings have their defaults/);

    const slipsOf = (...names: string[]) => findSlips(contextOfClient(client), names);
    const empty = (layer: string) => cluster.run('remove', layer, '--prefix', '--yes');
    /** Undefined if the settings start. */
    const startErrorOf = (prefixes: string | string[], reader = client) =>
      reader.settings(prefixes, { workers: 1 }).$ready.catch(({ code, message }) => `${code}: ${message}`);

    beforeEach(async () => {
      client = cluster.client();
      cluster.write('a.yaml', 'workers: 2');
      const { status, err } = await cluster.run('apply', '--file', cluster.write('raftline.yaml', MANIFEST));
      expect(status, err).to.equal(0);
    });

    it('is a slip if its name abbreviates a sibling, or is one edit from it', async () => {
      for (const name of ['prod', 'prodution', 'productions', 'rpoduction', 'broduction', 'Production'])
        expect(await slipsOf(`/shop/${name}/db/password`), name).to.deep.equal([
          { code: 'layer-misspelt', keys: [`/shop/${name}/`], layer: '/shop/production/' },
        ]);
    });

    it('is no slip with another, a short or a numbered name, in another place, or once it has an outline', async () => {
      await client.set('/shop/stag/.raftline-outline', '{}');
      const siblings = ['flags', 'production-eu', 'prodtion', 'pro', 'eu-b', 'shard-2', 'shard', 'stag'];
      const others = ['/shops/x', '/blog/prod/x', '/shop/staging/prod/x', '/shop/prod', 'shop/prod/x'];
      for (const key of [...siblings.map(name => `/shop/${name}/x`), ...others])
        expect(await slipsOf(key), key).to.deep.equal([]);
    });

    it('is found among many directories, with reads only near the layers', async () => {
      const context = contextOfClient(client);
      const [request, ops] = [context.request.bind(context), [] as string[]];
      const counting = Object.create(context, {
        canonicalKey: { value: (key: string) => key },
        request: { value: (op: 'list', fields: object) => ops.push(op) && request(op, fields) },
      });
      const keys = Array.from({ length: 100 }, (_, index) => `/tenants/t${index}/db/host`);
      expect(await findSlips(counting, [...keys, '/shop/prod/x'])).to.have.lengthOf(1);
      expect(ops).to.deep.equal(['list', 'list', 'list']);
    });

    it('makes set and txn ask for --yes, but only for the first key', async () => {
      const txn = JSON.stringify({ then: [{ op: 'set', key: '/shop/prod/a', value: '1' }] });
      for (const args of [
        ['set', '/shop/prod/db/password', 'hunter2'],
        ['txn', txn],
      ]) {
        const { status, err } = await cluster.run(...args);
        expect(err).to.match(/"\/shop\/prod\/" has no key.*"\/shop\/production\/".*add --yes/);
        expect(status).to.equal(2);
      }
      expect(await cluster.run('list', '/shop/prod/')).to.include({ out: '' });
      expect(await cluster.run('set', '/shop/prod/a', '1', '--yes')).to.include({ status: 0, err: '' });
      expect(await cluster.run('set', '/shop/prod/b', '2')).to.include({ status: 0, err: '' });
    });

    it('stops an import, an edit, a promotion and a move too', async () => {
      const file = cluster.write('b.yaml', 'password: hunter2');
      cluster.env.VISUAL = `cp ${file}`;
      for (const args of [
        ['import', file, '--prefix=/shop/prod/'],
        ['edit', '/shop/prod/', '--format=yaml'],
        ['promote', '/shop/staging/', '/shop/prod/'],
        ['move', '/shop/staging/workers', '/shop/prod/workers'],
      ]) {
        const { status, err } = await cluster.run(...args);
        const [, unsaved] = /saved in (\S+)/.exec(err) ?? [];
        if (unsaved !== undefined) rmSync(dirname(unsaved), { recursive: true });
        expect(err).to.match(/"\/shop\/prod\/" has no key.*"\/shop\/production\/".*set --yes/);
        expect(status).to.equal(2);
      }
    });

    it('makes set ask for --yes in an emptied layer, and for apply if that had a base', async () => {
      await empty('/shop/staging/');
      await empty('/shop/production/');
      expect((await cluster.run('set', '/shop/staging/a', '1')).err).to.match(/raftline apply.*add --yes/);
      expect(await cluster.run('set', '/shop/staging/a', '1', '--yes')).to.include({ status: 0 });
      for (const flags of [[], ['--yes']]) {
        const { status, err } = await cluster.run('set', '/shop/production/a', '1', ...flags);
        expect(err).to.include('run raftline apply').and.not.include('--yes');
        expect(status).to.equal(2);
      }
    });

    it('makes settings reject, unless the prefix is optional', async () => {
      for (const prefix of ['/shop/prodution/', '/shop/prodution/db/'])
        expect(await startErrorOf(prefix))
          .to.match(/^KEY_NOT_FOUND: .*"\/shop\/production\/"/)
          .and.include(`"optional:${prefix}"`);
      for (const prefix of ['optional:/shop/prodution/', '/shop/flags/', '/shop/production/flags/'])
        expect(await startErrorOf(prefix), prefix).to.equal(undefined);
    });

    it('makes settings name apply for an emptied layer', async () => {
      await empty('/shop/production/');
      expect(await startErrorOf('/shop/production/'))
        .to.match(/^KEY_NOT_FOUND: .*raftline apply/)
        .and.not.include('optional:');
      expect(await startErrorOf(['/shop/common/', '/shop/production/'])).to.include('raftline apply');
    });

    it('is checked as far as the user may read the records', async () => {
      await empty('/shop/staging/');
      await logIn(cluster, { write: ['/shop/', '/.raftline-apply/shop/staging/'] });
      const reader = cluster.client(['n1'], { user: 'app', password: PASSWORD });
      expect(await startErrorOf('/shop/prodution/', reader)).to.equal(undefined);
      expect(await cluster.run('set', '/shop/prod/a', '1')).to.include({ status: 0, err: '' });
      expect(await startErrorOf('/shop/staging/', reader)).to.include('raftline apply');
    });
  }),
);
