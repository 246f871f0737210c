import { expect } from 'chai';
import { encryptText, generateKeyPair } from '../../../client/age/age.ts';
import type { Client, ClientError } from '../../../client/client.ts';
import { baseKeyOf } from '../../../config/document/base.ts';
import { over, writeRevision } from '../../shared/bases.ts';
import { clientAs, logIn } from '../../shared/features.ts';
import { slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

const DEFAULTS = { host: 'default', port: 0 };
const [COMMON, OTHER, PROD] = ['/shop/common/', '/shop/other/', '/shop/prod/'];
const SECTION = '/shop/prod/db/';
/** So long that the node's own work does not count. */
const ROUND_TRIP_MS = 200;

describe(
  'settings of a section',
  simulated(() => {
    const warnings = collectProcessWarnings(/./);
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let writer: Client;
    const write = (values: Record<string, string | null>) => writeRevision(writer, values);
    beforeEach(async () => {
      warnings.length = 0;
      writer = cluster.client();
      await write({
        '/shop/common/db/host': 'dev',
        '/shop/common/db/port': '1',
        '/shop/common/cache/port': '6',
        '/shop/other/db/port': '2',
        '/shop/prod/db/host': 'prod',
        ...over(PROD, COMMON),
      });
    });

    /** Also records the values after each revision. */
    async function load(layers: string | string[], client = cluster.client(), options = {}) {
      const settings = client.settings(layers, DEFAULTS, options);
      await settings.$ready;
      const seen: string[] = [];
      settings.$onChange(() => seen.push(`${settings.host} ${settings.port}`));
      return { settings, seen };
    }
    const valuesOf = async (...args: Parameters<typeof load>) => ({ ...(await load(...args)).settings });
    const startErrorOf = (layers: string | string[], client = cluster.client()) =>
      failureOf<ClientError>(client.settings(layers, DEFAULTS).$ready);

    it('have the same section of the bases, unless it is read alone', async () => {
      const { settings } = await load(SECTION);
      expect(settings.$sources).to.deep.equal({ host: SECTION, port: '/shop/common/db/' });
      expect(await valuesOf(`only:${SECTION}`)).to.deep.equal({ host: 'prod', port: 0 });
    });

    slow.it('may be named with their bases and other layers, also if only a base has them', async () => {
      await write({ '/local/host': 'local' });
      expect(await valuesOf(['/shop/common/db/', SECTION])).to.deep.equal({ host: 'prod', port: 1 });
      expect(await valuesOf(['/shop/prod/cache/', '/local/'])).to.deep.equal({ host: 'local', port: 6 });
      expect((await startErrorOf(['/shop/prod/cach/', '/local/'])).message).to.include(
        '"/shop/prod/cach/" is missing',
      );
    });

    slow.it('follow the base, a new base, and what a later layer has at the section', async () => {
      const { seen } = await load(SECTION);
      await write({ '/shop/common/db/port': '3' });
      await write({ '/shop/prod/db/host': null });
      await write(over(PROD, OTHER));
      await write({ '/shop/prod/.raftline-outline': '{"db":"null"}' });
      await write({ '/shop/prod/db': '{"host":"json"}' });
      await write({ '/shop/prod/db': null, '/shop/prod/.raftline-outline': null });
      expect({ seen, warnings }).to.deep.equal({
        seen: ['prod 3', 'dev 3', 'default 2', 'default 0', 'json 0', 'default 2'],
        warnings: [],
      });
    });

    slow.it('keep a value that moves into the first base of their layer', async () => {
      const { seen } = await load('/shop/other/db/');
      await write({ '/shop/other/db/port': null, '/shop/common/db/port': '2', ...over(OTHER, COMMON) });
      expect({ seen, warnings }).to.deep.equal({ seen: ['dev 2'], warnings: [] });
    });

    for (const [change, reason] of [
      [over(PROD, '/shop/none/'), 'the base "/shop/none/" of "/shop/prod/" is missing'],
      [{ [baseKeyOf(PROD)]: null }, '"/shop/prod/" has lost the key that names its base "/shop/common/"'],
    ] as const)
      slow.it(`keep their values while ${reason}`, async () => {
        const { seen } = await load(SECTION);
        await write({ ...change, '/shop/prod/db/host': 'new' });
        expect(seen).to.deep.equal([]);
        expect(warnings.join()).to.include(reason);
        await write(over(PROD, OTHER));
        expect(seen).to.deep.equal(['new 2']);
      });

    slow.it('start from a cache file, also from one that has only the section', async () => {
      const files = { whole: cluster.path('whole.json'), alone: cluster.path('alone.json') };
      await load(SECTION, writer, { cacheFile: files.whole });
      await load(`only:${SECTION}`, writer, { cacheFile: files.alone });
      await writer.close();
      await cluster.stop('n1');
      const start = (cacheFile: string) =>
        load(SECTION, cluster.client(undefined, { timeout: 1_000 }), { cacheFile });
      const [whole, alone] = [await start(files.whole), await start(files.alone)];
      expect({ whole: whole.settings.port, alone: alone.settings.port }).to.deep.equal({
        whole: 1,
        alone: 0,
      });
      await cluster.node('n1').start();
      await advance(10_000);
      expect({ whole: whole.seen, alone: alone.seen }).to.deep.equal({ whole: [], alone: ['prod 1'] });
    });

    slow.it('find their layer in a namespace, and do not leave it', async () => {
      for (const name of ['prod/db', '/prod/db/'])
        expect(await valuesOf(name, writer.namespace('/shop/'))).to.deep.equal({ host: 'prod', port: 1 });
      expect((await startErrorOf('db', writer.namespace(PROD))).message).to.include('write "only:db/"');
    });

    slow.it('decrypt their own secrets, also in a JSON object, and need no others', async () => {
      const { secretKey, recipient } = await generateKeyPair();
      const ours = await encryptText('secret', [recipient]);
      const theirs = await encryptText('x', [(await generateKeyPair()).recipient]);
      const client = cluster.client(undefined, { identity: secretKey });
      await write({ '/shop/prod/db/host': ours, '/shop/common/db/host': theirs, '/shop/prod/token': theirs });
      expect(await valuesOf(SECTION, client)).to.deep.equal({ host: 'secret', port: 1 });
      await write({ '/shop/prod/db/host': null, '/shop/prod/db': JSON.stringify({ host: ours }) });
      expect(await valuesOf(SECTION, client)).to.deep.equal({ host: 'secret', port: 0 });
      expect((await startErrorOf(SECTION)).message).to.include('there is no identity');
    });

    slow.it(
      'fail if the user may not read the base, and are alone if it may not read the base key',
      async () => {
        writer = await logIn(cluster, { read: [PROD, '/shop/common/db/'] });
        const app = clientAs(cluster, 'app');
        for (const layers of [[SECTION], ['/shop/common/db/', SECTION]])
          expect((await startErrorOf(layers, app)).message).to.match(/is denied.*"only:\/shop\/prod\/db\/"/);
        await writer.request('set-role', { role: 'app', read: [SECTION] });
        expect(await valuesOf(SECTION, app)).to.deep.equal({ host: 'prod', port: 0 });
      },
    );

    slow.it('cost a plain prefix no round trip and no watch', async () => {
      await write({ '/a/b/c/host': 'plain' });
      const client = cluster.client();
      await client.get('/connect');
      simulation().network.delay(cluster.hostOf(client).name, 'n1', ROUND_TRIP_MS / 2);
      const durationOf = async (work: () => Promise<unknown>) => {
        const start = now();
        await work();
        return now() - start;
      };
      const getMs = await durationOf(() => client.get('/connect'));
      const roundTrips = Math.round((await durationOf(() => load('/a/b/c/', client))) / getMs);
      await advance(2_000);
      const { watches } = await cluster.status('n1');
      expect({ roundTrips, watches }).to.deep.equal({ roundTrips: 1, watches: 1 });
    });
  }),
);
