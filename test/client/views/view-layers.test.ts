import { expect } from 'chai';
import type { Client, ClientError } from '../../../client/client.ts';
import { baseKeyOf } from '../../../config/document/base.ts';
import { over, writeRevision } from '../../shared/bases.ts';
import { clientAs, logIn } from '../../shared/features.ts';
import { slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

const DEFAULTS = { host: 'default', size: 0 };
const [COMMON, OTHER, PROD, CANARY] = ['/shop/common/', '/shop/other/', '/shop/prod/', '/shop/canary/'];

describe(
  'settings of a layer with a base',
  simulated(() => {
    const warnings = collectProcessWarnings(/./);
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let writer: Client;
    const write = (values: Record<string, string | null>) => writeRevision(writer, values);
    beforeEach(async () => {
      warnings.length = 0;
      writer = cluster.client();
      await write({
        '/shop/common/host': 'dev',
        '/shop/common/size': '1',
        '/shop/other/size': '2',
        '/shop/prod/host': 'prod',
        ...over(PROD, COMMON),
        ...over(CANARY, PROD),
      });
    });

    /** Also records the values after each revision. */
    async function load(layers: string | string[], client = cluster.client(), options = {}) {
      const settings = client.settings(layers, DEFAULTS, options);
      await settings.$ready;
      const seen: string[] = [];
      settings.$onChange(() => seen.push(`${settings.host} ${settings.size}`));
      return { settings, seen };
    }

    const startErrorOf = (layers: string | string[], client = cluster.client()) =>
      failureOf<ClientError>(client.settings(layers, DEFAULTS).$ready);

    it('have the values of all its bases, and follow them at one revision', async () => {
      const { settings, seen } = await load(CANARY);
      expect(settings.$sources).to.deep.equal({ host: PROD, size: COMMON });
      await write({ '/shop/common/size': '3', '/shop/canary/host': 'canary' });
      expect({ seen, warnings }).to.deep.equal({ seen: ['canary 3'], warnings: [] });
    });

    it('warn if a layer loses its last value, unless it has a base', async () => {
      await write({ '/shop/canary/size': '5', '/shop/common/.raftline-outline': '{}' });
      const { seen } = await load(CANARY);
      await write({ '/shop/canary/size': null });
      expect({ seen, warnings }).to.deep.equal({ seen: ['prod 1'], warnings: [] });
      await write({ '/shop/common/host': null, '/shop/common/size': null });
      expect(warnings.join()).to.include('all keys under "/shop/common/" were removed');
    });

    slow.it(
      'take a new base together with the values of its revision, and stop watching the old one',
      async () => {
        const { seen } = await load(PROD);
        await write({ ...over(PROD, OTHER), '/shop/prod/host': 'moved' });
        await write({ '/shop/common/size': '9' });
        await write({ '/shop/other/size': '3' });
        expect(await cluster.status('n1')).to.include({ watches: 2 });
        await write(over(PROD, undefined));
        await write(over(PROD, COMMON));
        expect(seen).to.deep.equal(['moved 2', 'moved 3', 'moved 0', 'moved 9']);
        expect(warnings).to.deep.equal([]);
      },
    );

    slow.it('keep the last valid value of a layer that gains a base', async () => {
      const check = (value: unknown) =>
        Number(value) < 10 ? { value } : { issues: [{ message: 'too large' }] };
      const validate = { size: { '~standard': { version: 1, vendor: 'test', validate: check } } };
      const { settings } = await load(OTHER, cluster.client(), { validate, onInvalid() {} });
      await write({ '/shop/other/size': '99' });
      await write(over(OTHER, COMMON));
      expect({ ...settings }).to.deep.equal({ host: 'dev', size: 2 });
    });

    slow.it(
      'start from a cache file with the bases that it has, and then follow the present ones',
      async () => {
        const cacheFile = cluster.path('cache.json');
        const first = cluster.client();
        await load(CANARY, first, { cacheFile });
        await first.close();
        await write(over(PROD, OTHER));
        await cluster.stop('n1');
        const { settings } = await load(CANARY, cluster.client(undefined, { timeout: 1_000 }), { cacheFile });
        expect({ ...settings }, 'during the outage').to.deep.equal({ host: 'prod', size: 1 });
        await cluster.node('n1').start();
        await advance(10_000);
        expect({ ...settings }, 'after it').to.deep.equal({ host: 'prod', size: 2 });
        await cluster.stop('n1');
        const next = await load(CANARY, cluster.client(undefined, { timeout: 1_000 }), { cacheFile });
        expect(next.settings.size, 'during the next outage').to.equal(2);
      },
    );

    slow.it('find the base in a namespace, however the layers are spelled', async () => {
      const shop = cluster.client().namespace('/shop/');
      for (const layers of [['/canary'], ['canary'], ['common', '/canary/']])
        expect({ ...(await load(layers, shop)).settings }, layers.join()).to.deep.equal({
          host: 'prod',
          size: 1,
        });
    });

    slow.it(
      'do not start if the base is outside their namespace, unless the layer is read alone',
      async () => {
        await write({ '/shop/prod/common/size': '7' });
        const prod = cluster.client().namespace(PROD);
        expect((await startErrorOf('/', prod)).message).to.match(
          /is outside this namespace; write "only:\/"/,
        );
        expect({ ...(await load('only:/', prod)).settings }).to.deep.equal({ host: 'prod', size: 0 });
      },
    );

    for (const [cause, change, reason] of [
      ['is missing', over(PROD, '/shop/none/'), 'the base "/shop/none/" of "/shop/prod/" is missing'],
      ['is emptied', { '/shop/common/host': null, '/shop/common/size': null }, '"/shop/prod/" is missing'],
      ['closes a cycle', over(PROD, CANARY), 'the bases form a cycle'],
    ] as const)
      slow.it(`do not start, or keep their values, while a base ${cause}`, async () => {
        const { settings, seen } = await load(PROD);
        await write({ ...change, '/shop/prod/host': 'new' });
        expect({ seen, isCurrent: settings.$isCurrent }).to.deep.equal({ seen: [], isCurrent: false });
        expect(warnings).to.have.length(1);
        expect(warnings[0]).to.include('keeps its values').and.include(reason);
        const { code, message } = await startErrorOf(PROD);
        expect(code).to.equal('KEY_NOT_FOUND');
        expect(message).to.include(reason);
        await write(over(PROD, OTHER));
        expect({ seen, isCurrent: settings.$isCurrent }).to.deep.equal({ seen: ['new 2'], isCurrent: true });
      });

    slow.it('keep their values if the key vanishes, unless they lose no layer', async () => {
      const [short, complete] = [await load(CANARY), await load([PROD, `optional:${CANARY}`])];
      await write({ [baseKeyOf(CANARY)]: null, '/shop/prod/host': 'new' });
      expect({ short: short.seen, complete: complete.seen }).to.deep.equal({
        short: [],
        complete: ['new 1'],
      });
      expect(warnings.join()).to.include(
        '"/shop/canary/" has lost the key that names its base "/shop/prod/"',
      );
      await write(over(CANARY, PROD));
      expect(short.seen).to.deep.equal(['new 1']);
    });

    slow.it('have their defaults once the bases are empty too, as between two tests', async () => {
      const client = cluster.client();
      const { settings } = await load(CANARY, client);
      await client.remove({ prefix: '' });
      await client.sync();
      expect({ ...settings }).to.deep.equal(DEFAULTS);
    });

    slow.describe('that the user may not read', () => {
      const allow = (...read: string[]) => writer.request('set-role', { role: 'app', read });
      let app: Client;
      beforeEach(async () => {
        writer = await logIn(cluster, { read: [COMMON, PROD] });
        app = clientAs(cluster, 'app');
      });

      it('do not start, unless the layer is read alone', async () => {
        await allow(PROD);
        const { message } = await startErrorOf(PROD, app);
        expect(message).to.match(
          /the base "\/shop\/common\/" of "\/shop\/prod\/" is denied.*"only:\/shop\/prod\/"/,
        );
        expect({ ...(await load(`only:${PROD}`, app)).settings }).to.deep.equal({ host: 'prod', size: 0 });
      });

      it('keep their values until the new base is allowed', async () => {
        const { settings, seen } = await load(PROD, app);
        await write({ ...over(PROD, OTHER), '/shop/prod/host': 'new' });
        await advance(30_000);
        expect({ seen, warnings: warnings.length }).to.deep.equal({ seen: [], warnings: 1 });
        expect(settings.$failure).to.include({ code: 'DENIED' });
        await allow(PROD, OTHER);
        await advance(10_000);
        expect({ seen, failure: settings.$failure }).to.deep.equal({ seen: ['new 2'], failure: undefined });
      });

      for (const [base, deny] of [
        ['new', () => write(over(PROD, OTHER))],
        ['old', () => allow(PROD)],
      ] as const)
        it(`take the revision that drops the ${base} base`, async () => {
          const { settings, seen } = await load(PROD, app);
          await deny();
          await write({ '/shop/prod/host': 'new' });
          expect(seen, 'during the denial').to.deep.equal([]);
          await write(over(PROD, undefined));
          expect({ seen, failure: settings.$failure }).to.deep.equal({ seen: ['new 0'], failure: undefined });
        });
    });
  }),
);
