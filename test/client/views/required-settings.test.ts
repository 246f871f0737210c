import { expect } from 'chai';
import type { Client, ClientError, SettingProblem } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

const LAYERS = ['optional:/common/', 'optional:/prod/'];
const MISSING = '"apiKey" is required, but has no valid value in "/common/" or "/prod/"';

describe(
  'required settings',
  simulated(() => {
    collectProcessWarnings(/cache file|may be stale/);
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let problems: SettingProblem[];
    beforeEach(() => {
      problems = [];
    });

    const onInvalid = (problem: SettingProblem) => problems.push(problem);
    const settingsOf = (client: Client, cacheFile?: string) =>
      client.settings(LAYERS, { apiKey: '', size: 1 }, { required: ['apiKey'], onInvalid, cacheFile });

    it('$ready rejects with each setting that has no valid value, and with the layers', async () => {
      const client = cluster.client();
      await client.set('/prod/port', 'http');
      await client.set('/common/host', 'pg');
      const defaults = { apiKey: '', port: 80, host: '', size: 1 };
      const settings = client.settings(LAYERS, defaults, { required: ['apiKey', 'port', 'host'], onInvalid });
      const error = await failureOf<ClientError>(settings.$ready);
      expect(error.code).to.equal('KEY_NOT_FOUND');
      expect(error.message).to.include(MISSING);
      expect(error.message).to.include('"/prod/port" is not a number');
      expect(error.message).to.include('"port" is required');
      expect(error.message).not.to.match(/host|size/);
    });

    it('an application that does not await $ready is told once, and gets the value when it is stored', async () => {
      const client = cluster.client();
      const settings = settingsOf(client);
      await eventually('the settings are loaded', () => settings.$isCurrent);
      const problem = { name: 'apiKey', key: '/prod/apiKey', message: MISSING, usesDefault: true };
      expect(settings.$problems).to.deep.equal([problem]);
      await client.set('/prod/size', '2');
      await client.set('/common/apiKey', 'k');
      await eventually('the value is used', () => settings.apiKey === 'k');
      expect({ reported: problems, listed: settings.$problems }).to.deep.equal({
        reported: [problem],
        listed: [],
      });
    });

    it('a removal falls back to an earlier layer, and then keeps the last value', async () => {
      const client = cluster.client();
      const stored = { '/common/apiKey': 'old', '/prod/apiKey': 'new', '/common/a': '', '/prod/a': '' };
      for (const [key, value] of Object.entries(stored)) await client.set(key, value);
      const settings = settingsOf(client);
      await settings.$ready;
      await client.remove('/prod/apiKey');
      await eventually('the earlier layer applies', () => settings.apiKey === 'old');
      expect(problems).to.deep.equal([]);
      await client.remove('/common/apiKey');
      await eventually('the problem is reported', () => problems.length > 0);
      const message = `${MISSING}: the setting keeps its last value`;
      expect(problems).to.deep.equal([
        { name: 'apiKey', key: '/common/apiKey', message, usesDefault: false },
      ]);
      expect(settings.$problems).to.deep.equal(problems);
      expect(settings.apiKey).to.equal('old');
    });

    it('an object needs a valid stored member, or a stored value of its own', async () => {
      const client = cluster.client();
      const cases: [stored: Record<string, string>, defaultValue: unknown, isPresent: boolean][] = [
        [{ 'db/port': '1' }, { host: '', port: 0 }, true],
        [{ 'db/port': 'x' }, { host: '', port: 0 }, false],
        [{ 'db/other': '1' }, { host: '', port: 0 }, false],
        [{ db: '{}' }, {}, true],
        [{ 'db/a/b': '1' }, {}, true],
        [{ db: 'null' }, null, false],
        [{ db: '[]' }, [], true],
      ];
      for (const [index, [stored, db, isPresent]] of cases.entries()) {
        for (const [path, value] of Object.entries(stored)) await client.set(`/${index}/${path}`, value);
        const { $ready } = client.settings(`/${index}/`, { db }, { required: ['db'], onInvalid });
        const [{ status }] = await Promise.allSettled([$ready]);
        expect(status === 'fulfilled', JSON.stringify(stored)).to.equal(isPresent);
      }
    });

    it('a start from a cache file that lacks the value is rejected too', async () => {
      const cacheFile = cluster.path('cache.json');
      await cluster.client().settings(LAYERS, { size: 1 }, { cacheFile }).$ready;
      cluster.node('n1').kill();
      const { message } = await failureOf<ClientError>(settingsOf(cluster.client(), cacheFile).$ready);
      expect(message).to.include(`the settings in the cache file are incomplete: ${MISSING}`);
    });

    it('the cache file keeps the last revision that had the value', async () => {
      const [client, cacheFile] = [cluster.client(), cluster.path('cache.json')];
      await client.set('/prod/apiKey', 'k');
      await settingsOf(client, cacheFile).$ready;
      await client.remove('/prod/apiKey');
      await advance(2_000);
      cluster.node('n1').kill();
      const restarted = settingsOf(cluster.client(), cacheFile);
      await restarted.$ready;
      expect(restarted.apiKey).to.equal('k');
    });

    it('a name that the defaults lack is rejected by the compiler and at run time', () => {
      const client = cluster.client();
      // @ts-expect-error: the name is misspelt
      const misspelt = () => client.settings('/app/', { apiKey: '' }, { required: ['apikey'] });
      expect(misspelt).to.throw('"required" names "apikey", which is not a property of the defaults');
      // @ts-expect-error: it is not a list
      const single = () => client.settings('/app/', { apiKey: '' }, { required: 'apiKey' });
      expect(single).to.throw('"required" must be a list');
    });
  }),
);
