import { expect } from 'chai';
import { generateKeyPair } from '../../../client/age/age.ts';
import { createToken } from '../../../client/tooling/apply/tokens.ts';
import { slow } from '../../shared/long.ts';
import { InProcessProgram } from '../../shared/program.ts';
import { now, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/** So long that the node's own work does not count. */
const ROUND_TRIP_MS = 200;

slow.describe(
  'the round trips of a change',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let runs = 0;

    async function durationOf(args: readonly string[]): Promise<number> {
      runs += 1;
      const host = simulation().createHost(`far${runs}`);
      simulation().network.delay(host.name, 'n1', ROUND_TRIP_MS);
      const start = now();
      const result = await new InProcessProgram(
        args,
        { RAFTLINE_ADDRESS: cluster.address('n1') },
        host,
      ).finish();
      expect(result.status, result.err).to.equal(0);
      return now() - start;
    }

    /** On an open connection, where `get` takes one. */
    async function roundTripsOf(...args: string[]): Promise<number> {
      const extraMs = (await durationOf(args)) - (await durationOf(['get', '/none', '--default=']));
      return 1 + Math.round(extraMs / ROUND_TRIP_MS);
    }

    const fileWith = (pool: number) => cluster.write('a.yaml', `debug: true\ndb: {host: pg, pool: ${pool}}`);

    it('lock takes 4 for a lock that is free, with its release', async () => {
      expect(await roundTripsOf('lock', 'job', '--', 'true')).to.equal(4);
    });

    it('import takes 5, and set 2', async () => {
      expect({
        firstImport: await roundTripsOf('import', fileWith(1), '--prefix=/shop/production/'),
        import: await roundTripsOf('import', fileWith(2), '--prefix=/shop/production/'),
        set: await roundTripsOf('set', '/shop/production/db/pool', '3'),
        newKey: await roundTripsOf('set', '/shop/production/db/user', 'app'),
      }).to.deep.equal({ firstImport: 5, import: 5, set: 2, newKey: 2 });
    });

    it('apply takes 6, and set 3 in an applied layer', async () => {
      const layers = '{ /shop/common/: { file: a.yaml }, /shop/production/: { file: a.yaml } }';
      const manifest = cluster.write('raftline.yaml', `layers: ${layers}`);
      fileWith(1);
      await cluster.run('apply', '--file', manifest);
      fileWith(2);
      expect({
        apply: await roundTripsOf('apply', '--file', manifest),
        set: await roundTripsOf('set', '/shop/production/db/pool', '3'),
      }).to.deep.equal({ apply: 6, set: 3 });
    });

    it('apply takes 13 for 14 new layers, 7 for a change, and 4 without one', async () => {
      const { recipient } = await generateKeyPair();
      const environments = Array.from({ length: 13 }, (_, index) => `/shop/env${index}/`);
      const settings = { file: 'env.yaml', base: '/shop/common/', recipients: [recipient] };
      const layers = {
        '/shop/common/': { file: 'a.yaml', partial: true },
        ...Object.fromEntries(environments.map(prefix => [prefix, settings])),
      };
      const manifest = { name: 'shop', schema: 'schema.json', encrypt: ['*password'], layers };
      const path = cluster.write('raftline.yaml', JSON.stringify(manifest));
      const apply = (...args: string[]) => roundTripsOf('apply', '--file', path, ...args);
      const writeSecret = async (secret: string) =>
        cluster.write('env.yaml', `db: {password: "${await createToken(secret, [recipient], false)}"}`);
      cluster.write('schema.json', '{"required": ["db"]}');
      fileWith(1);
      await writeSecret('first');
      const [newLayers, noChange] = [await apply(), await apply()];
      fileWith(2);
      await writeSecret('second');
      const change = await apply();
      await writeSecret('third');
      // This run also reads the layers that it leaves alone.
      const oneLayer = await apply('/shop/env0/');
      expect({ newLayers, change, noChange, oneLayer }).to.deep.equal({
        newLayers: 13,
        change: 7,
        noChange: 4,
        oneLayer: 8,
      });
    });

    it('set takes 3 in an applied layer with a base, and one more for each further base', async () => {
      const layers = `
  /shop/common/: { file: a.yaml }
  /shop/production/: { file: b.yaml, base: /shop/common/ }
  /shop/canary/: { file: b.yaml, base: /shop/production/ }`;
      fileWith(1);
      cluster.write('b.yaml', 'workers: 2');
      await cluster.run('apply', '--file', cluster.write('raftline.yaml', `layers:${layers}`));
      expect({
        ownKey: await roundTripsOf('set', '/shop/production/workers', '3'),
        override: await roundTripsOf('set', '/shop/production/db/pool', '3'),
        overTwoBases: await roundTripsOf('set', '/shop/canary/db/host', 'other'),
      }).to.deep.equal({ ownKey: 3, override: 3, overTwoBases: 4 });
    });
  }),
);
