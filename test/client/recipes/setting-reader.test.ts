import { expect } from 'chai';
import { SettingReader } from '../../../client/recipes/setting-reader.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'reading a nested setting',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    it('a map of objects scans the cache once, not once per object', async () => {
      const client = cluster.client();
      const tenants = { a: { db: { host: '1' } }, b: { db: { host: '2' } }, c: { db: { host: '3' } } };
      for (const [name, { db }] of Object.entries(tenants))
        await client.set(`/app/tenants/${name}/db/host`, db.host);
      await client.set('/app/tenants-old/d', '4');
      const cache = client.cached('/app/');
      await cache.ready;
      const entries = cache.entries.bind(cache);
      let scans = 0;
      cache.entries = () => {
        scans += 1;
        return entries();
      };
      expect(new SettingReader(cache, 'tenants', {}, undefined).read()).to.deep.equal(tenants);
      expect(scans).to.equal(1);
      cache.close();
    });
  }),
);
