import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import type { Client, ClientError } from '../../../client/client.ts';
import type { Feed } from '../../../client/views/view-feed.ts';
import { ViewHold } from '../../../client/views/view-hold.ts';
import type { ViewLayers } from '../../../client/views/view-layers.ts';
import { writeRevision } from '../../shared/bases.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

const LAYERS = ['/common/', '/prod', 'optional:/canary'];
const DEFAULTS = { host: 'default', size: 0 };

describe(
  'a view that would lose keys',
  simulated(() => {
    const warnings = collectProcessWarnings(/./);
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;
    beforeEach(() => {
      warnings.length = 0;
      client = cluster.client();
    });

    const write = (values: Record<string, string | null>) => writeRevision(cluster.client(), values);

    async function loadBothLayers(options = {}) {
      await write({ '/common/host': 'dev', '/common/size': '1', '/prod/host': 'prod' });
      const settings = client.settings(LAYERS, DEFAULTS, options);
      await settings.$ready;
      return settings;
    }

    async function replaceCluster(): Promise<void> {
      await cluster.stop('n1');
      cluster.node('n1').wipe();
      await cluster.node('n1').start();
      await advance(10_000);
    }

    const countWarnings = (text: string) => warnings.filter(warning => warning.includes(text)).length;

    describe('because a required layer is missing', () => {
      it('rejects $ready and warns if the layer is missing at the start, and loads once it exists', async () => {
        await write({ '/common/host': 'dev' });
        await client.set('/prod/size', '5', { ttl: 60 });
        const settings = client.settings(LAYERS, DEFAULTS);
        const { code, message } = await failureOf<ClientError>(settings.$ready);
        await advance(100);
        expect({ code, ...settings }).to.deep.equal({ code: 'KEY_NOT_FOUND', ...DEFAULTS });
        expect(message).to.match(/the layer "\/prod\/" is missing.*raftline apply.*"optional:\/prod\/"/);
        expect(countWarnings(message)).to.equal(1);
        await write({ '/prod/.raftline-outline': '{}' });
        expect({ ...settings, isCurrent: settings.$isCurrent }).to.deep.equal({
          host: 'dev',
          size: 5,
          isCurrent: true,
        });
      });

      it('keeps all its values and its cache file while the layer is gone, and then catches up', async () => {
        const cacheFile = cluster.path('cache.json');
        const settings = await loadBothLayers({ cacheFile });
        const saved = readFileSync(cacheFile, 'utf8');
        await write({ '/prod/host': null });
        await write({ '/common/size': '2' });
        expect({ ...settings, isCurrent: settings.$isCurrent }).to.deep.equal({
          host: 'prod',
          size: 1,
          isCurrent: false,
        });
        expect(settings.$stale).to.include({ isFromFile: false });
        expect(await failureOf<ClientError>(client.sync({ timeout: 500 }))).to.include({ code: 'TIMEOUT' });
        expect(readFileSync(cacheFile, 'utf8')).to.equal(saved);

        const synced = client.sync();
        await write({ '/prod/host': 'new' });
        await synced;
        expect({ ...settings, stale: settings.$stale }).to.deep.equal({
          host: 'new',
          size: 2,
          stale: undefined,
        });
        expect(warnings).to.have.length(2);
        expect(warnings[0]).to.include('keeps its values, because the layer "/prod/" is missing');
        expect(warnings[1]).to.include('is followed again');
      });

      it('follows an optional layer that comes and goes, without a warning', async () => {
        const settings = await loadBothLayers();
        await write({ '/canary/size': '9' });
        expect(settings.$sources).to.include({ size: '/canary/' });
        await write({ '/canary/size': null });
        expect({ size: settings.size, warnings }).to.deep.equal({ size: 1, warnings: [] });
      });

      it('requires no layer once all were empty at the start', async () => {
        const settings = client.settings(LAYERS, DEFAULTS);
        await settings.$ready;
        await write({ '/prod/size': '3' });
        expect({ size: settings.size, warnings }).to.deep.equal({ size: 3, warnings: [] });
      });

      it('has its defaults once all layers are removed, and requires none from then on', async () => {
        const settings = await loadBothLayers();
        await write({ '/prod/host': null });
        await write({ '/common/host': null, '/common/size': null });
        expect({ ...settings }).to.deep.equal(DEFAULTS);
        await write({ '/prod/size': '3' });
        expect(settings).to.include({ size: 3, $isCurrent: true });
      });

      slow.it('does not start from a cache file that lacks the layer', async () => {
        const cacheFile = cluster.path('cache.json');
        const lenient = ['/common/', 'optional:/prod/'];
        await write({ '/common/host': 'dev' });
        await client.settings(lenient, DEFAULTS, { cacheFile }).$ready;
        await client.close();
        cluster.node('n1').kill();
        const offline = cluster.client(undefined, { timeout: 200 });
        const strict = offline.settings(['/common/', '/prod/'], DEFAULTS, { cacheFile });
        expect(await failureOf<ClientError>(strict.$ready)).to.include({ code: 'KEY_NOT_FOUND' });
        const settings = offline.settings(lenient, DEFAULTS, { cacheFile });
        await settings.$ready;
        expect({ strict: strict.host, lenient: settings.host }).to.deep.equal({
          strict: 'default',
          lenient: 'dev',
        });
      });
    });

    describe('to a replaced, empty cluster', () => {
      slow.it('keeps its entries until a key without a lease arrives', async () => {
        await write({ '/app/a': '1' });
        const cache = client.cached('/app/');
        await cache.ready;
        await replaceCluster();
        await cluster.client().set('/app/leased', 'x', { ttl: 60 });
        await advance(1_000);
        const keys = () => cache.entries().map(({ key }) => key);
        expect({ keys: keys(), isCurrent: cache.isCurrent }).to.deep.equal({
          keys: ['/app/a'],
          isCurrent: false,
        });
        expect(await failureOf<ClientError>(client.sync({ timeout: 500 }))).to.include({ code: 'TIMEOUT' });
        expect(countWarnings('keeps its values, because the cluster has been replaced')).to.equal(1);
        await write({ '/app/b': '2' });
        expect({ keys: keys(), isCurrent: cache.isCurrent }).to.deep.equal({
          keys: ['/app/b', '/app/leased'],
          isCurrent: true,
        });
      });

      slow.it('keeps its values until every required layer is back', async () => {
        const settings = await loadBothLayers();
        await replaceCluster();
        await write({ '/common/host': 'dev' });
        expect(settings).to.include({ host: 'prod', size: 1, $isCurrent: false });
        await write({ '/prod/host': 'new' });
        expect(settings).to.include({ host: 'new', size: 0, $isCurrent: true });
      });

      slow.it('follows at once if all its keys had a lease', async () => {
        await cluster.client().set('/app/leased', 'x', { ttl: 60 });
        const cache = client.cached('/app/');
        await cache.ready;
        await replaceCluster();
        await eventually('the key is gone', () => cache.size === 0 && cache.isCurrent);
        expect(countWarnings('keeps its values')).to.equal(0);
      });
    });
  }),
);

describe('the check for a hold, which runs for each change', () => {
  it('visits no entries unless a layer is missing, even if all of them have a lease', () => {
    function countVisits(required: string[]): number {
      let visits = 0;
      const prefixes = ['/a/', '/b/'];
      const feeds = prefixes.map(prefix => ({
        target: { prefix },
        nextUnleasedCount: 0,
        nextEntries: {
          values() {
            visits += 1;
            return [];
          },
        },
      }));
      const hold = new ViewHold({ subject: 'layers', layers: { prefixes, required, alone: [] } }, () => {});
      hold.findReason(feeds as unknown as Feed[], false, {
        emptyPrefixes: prefixes,
        findProblem() {},
      } as ViewLayers);
      return visits;
    }
    expect({ optional: countVisits([]), required: countVisits(['/a/']) }).to.deep.equal({
      optional: 0,
      required: 2,
    });
  });
});
