import { expect } from 'chai';
import type { ClientError, SettingProblem, Validator } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

interface Banner {
  readonly text: string;
}

/** A Standard Schema validator. The package tests use those of real libraries. */
function validator<Value>(check: (value: Value) => string | undefined): Validator<Value> {
  const validate = (value: unknown) => {
    const message = check(value as Value);
    return message === undefined ? { value: value as Value } : { issues: [{ message }] };
  };
  return { '~standard': { version: 1, vendor: 'test', validate } };
}

describe(
  'live settings in the client',
  simulated(() => {
    const warnings = collectProcessWarnings(/ hides |all keys under/);
    const cluster = TestCluster.forSuite();

    it('the loss of the last keys causes a warning, and that of an optional layer does not', async () => {
      const client = cluster.client();
      for (const key of ['/live/size', '/live/limit', '/canary/size']) await client.set(key, '2');
      const settings = client.settings(['/live/', 'optional:/canary/'], { size: 1, limit: 1 });
      await settings.$ready;
      warnings.length = 0;
      for (const key of ['/canary/size', '/live/limit', '/live/size']) await client.remove(key);
      await eventually(
        'the defaults are back, with a warning',
        () => settings.size === 1 && warnings.length > 0,
      );
      expect(warnings).to.have.length(1);
      expect(warnings[0]).to.match(/all keys under "?\/live\/"? were removed/);
    });

    it('a setting has the type of its default, and follows its key', async () => {
      const client = cluster.client();
      const defaults = {
        pageSize: 20,
        isOpen: true,
        name: 'shop',
        hosts: ['a'],
        banner: null as Banner | null,
      };
      const settings = client.settings('/typed/', defaults);
      expect({ ...settings }, 'before they are loaded').to.deep.equal(defaults);
      await settings.$ready;
      expect(settings.$isCurrent).to.equal(true);
      const changes: unknown[] = [];
      settings.$onChange(changed => changes.push(...changed.map(({ name, value }) => [name, value])));
      const pageSize: number = settings.pageSize;
      expect(pageSize).to.equal(20);
      await client.transaction(tx => {
        tx.set('/typed/pageSize', '50');
        tx.set('/typed/isOpen', 'no');
        tx.set('/typed/name', '7');
        tx.set('/typed/hosts', '["b","c"]');
        tx.set('/typed/banner', '{"text":"Sale"}');
        tx.set('/typed/other', 'is no setting');
      });
      await eventually('all settings have changed', () => settings.banner?.text === 'Sale');
      const now = { pageSize: 50, isOpen: false, name: '7', hosts: ['b', 'c'], banner: { text: 'Sale' } };
      expect({ ...settings }).to.deep.equal(now);
      expect(Object.fromEntries(changes as [string, unknown][])).to.deep.equal(now);
      await client.remove({ prefix: '/typed/' });
      await eventually('the defaults are back', () => settings.banner === null);
      expect({ ...settings }).to.deep.equal(defaults);
      expect(changes).to.have.length(10);
      settings.$close();
      expect(settings.$isCurrent).to.equal(false);
    });

    it('a setting keeps its last valid value when its key becomes invalid, and reports the problem', async () => {
      const client = cluster.client();
      const problems: SettingProblem[] = [];
      const settings = client.settings(
        '/checked',
        { size: 20, hosts: ['a'], isOpen: true, port: 80 },
        {
          validate: { port: validator<number>(port => (port < 65_536 ? undefined : 'too large')) },
          onInvalid: problem => problems.push(problem),
        },
      );
      await client.set('/checked/size', '30');
      await eventually('a good value is used', () => settings.size === 30);
      for (const [name, text, expected] of [
        ['size', 'many', 'is not a number'],
        ['size', '', 'is not a number'],
        ['hosts', 'b, c', 'is not JSON'],
        ['hosts', '{}', 'is not a JSON array'],
        ['isOpen', 'maybe', 'is neither true nor false'],
        ['port', '70000', 'is not valid (too large)'],
      ]) {
        await client.set(`/checked/${name}`, text as string);
        const consequence = name === 'size' ? 'keeps its last value' : 'uses its default';
        const message = `"/checked/${name}" ${expected}: the setting ${consequence}`;
        await eventually(message, () => problems.at(-1)?.message === message);
      }
      expect({ ...settings }).to.deep.equal({ size: 30, hosts: ['a'], isOpen: true, port: 80 });
      await client.set('/checked/port', '8080');
      await eventually('the next valid value is used', () => settings.port === 8_080);
      expect(problems).to.have.length(6);
    });

    it('a process that starts with an invalid value uses the default, and lists the problem until it is corrected', async () => {
      const client = cluster.client();
      await client.set('/restarted/size', '5O');
      const settings = client.settings('/restarted/', { size: 20 }, { onInvalid: () => {} });
      await settings.$ready;
      const message = '"/restarted/size" is not a number: the setting uses its default';
      expect(settings.$problems).to.deep.equal([
        { name: 'size', key: '/restarted/size', message, usesDefault: true },
      ]);
      await client.set('/restarted/size', '50');
      await eventually('the corrected value is used', () => settings.size === 50);
      expect(settings.$problems).to.deep.equal([]);
    });

    it('an object setting is assembled from child keys, unless a key with the setting’s own name exists', async () => {
      const client = cluster.client().namespace('/nested/');
      const stored = {
        'db/host': 'prod-db',
        'db/pool/size': '8',
        'db/port': 'x',
        'db/other': '1',
        'labels/a/b': '1',
      };
      for (const [key, value] of Object.entries(stored)) await client.set(key, value);
      const db = { host: 'localhost', port: 5_432, pool: { size: 1, isLazy: true } };
      const problems: string[] = [];
      const settings = client.settings(
        '',
        { db, labels: {} },
        {
          validate: { db: validator<typeof db>(({ pool }) => (pool.size > 0 ? undefined : 'empty pool')) },
          onInvalid: ({ message }) => problems.push(message),
        },
      );
      await settings.$ready;
      const loaded = { host: 'prod-db', port: 5_432, pool: { size: 8, isLazy: true } };
      expect({ ...settings }).to.deep.equal({ db: loaded, labels: { a: { b: '1' } } });
      await client.set('db/pool/size', 'many');
      await client.set('db/pool/size', '0');
      await eventually('three problems are reported', () => problems.length === 3);
      expect(problems).to.deep.equal([
        '"db/port" is not a number: the setting uses its default',
        '"db/pool/size" is not a number: the setting keeps its last value',
        '"db" is not valid (empty pool): the setting keeps its last value',
      ]);
      expect(settings.db).to.deep.equal(loaded);
      await client.set('db', '{"host":"whole","pool":{"size":2}}');
      await eventually('the JSON value is used', () => settings.db.host === 'whole');
      await client.remove({ prefix: 'db' });
      await eventually('the default is back', () => settings.db === db);
    });

    it('the message of a validator names the member that it rejects', async () => {
      const client = cluster.client();
      await client.set('/members/db/user', 'x');
      const issues = [
        { message: 'Too small', path: ['user'] },
        { message: 'Not a host', path: [{ key: 'hosts' }, { key: 0 }] },
        { message: 'Unknown', path: ['a\nb'] },
        { message: 'Incomplete', path: [] },
      ];
      const db = { '~standard': { version: 1, vendor: 'test', validate: () => ({ issues }) } } as const;
      const options = { validate: { db }, onInvalid: () => {} };
      const settings = client.settings('/members/', { db: { user: '' } }, options);
      await settings.$ready;
      expect(settings.$problems.map(({ message }) => message)).to.deep.equal([
        '"/members/db" is not valid (user: Too small; hosts/0: Not a host; a\\nb: Unknown; Incomplete): the setting uses its default',
      ]);
    });

    it('settings() rejects defaults of unsupported types and reserved setting names', () => {
      const client = cluster.client();
      for (const defaults of [{ id: 1n }, { run: () => {} }, { $ready: 1 }])
        expect(() => client.settings('/wrong/', defaults)).to.throw(/^the setting "/);
    });

    it('an application cannot assign to a setting', async () => {
      const settings = cluster.client().settings('/fixed/', { size: 1 }) as { size: number };
      const change = async () => {
        settings.size = 2;
      };
      expect(await failureOf<ClientError>(change())).to.be.instanceOf(TypeError);
    });
  }),
);
