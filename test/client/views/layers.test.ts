import { expect } from 'chai';
import type { Client, SettingsOptions, Validator } from '../../../client/client.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

const AT_MOST_100: Validator<number> = {
  '~standard': {
    version: 1,
    vendor: 'test',
    validate: value =>
      Number(value) <= 100 ? { value: Number(value) } : { issues: [{ message: 'too large' }] },
  },
};

describe(
  'settings in layers',
  simulated(() => {
    collectProcessWarnings(/ hides /);
    const cluster = TestCluster.forSuite({ nodes: 1 });
    let client: Client;
    let tests = 0;
    beforeEach(() => {
      tests += 1;
      client = cluster.client().namespace(`/${tests}/`);
    });

    /** Writes one revision, and lets it arrive. Null removes a key. */
    async function write(values: Record<string, string | null>): Promise<void> {
      await client.transaction(tx => {
        for (const [key, value] of Object.entries(values))
          if (value === null) tx.remove(key);
          else tx.set(key, value);
      });
      await advance(100);
    }

    async function load<Values extends object>(defaults: Values, options: SettingsOptions<Values> = {}) {
      const settings = client.settings(
        ['optional:/common/', 'optional:/prod', 'optional:/canary/'],
        defaults,
        {
          onInvalid() {},
          ...options,
        },
      );
      await settings.$ready;
      return settings;
    }

    it('the last layer that has a value wins, and $sources names it', async () => {
      await write({ '/common/a': '1', '/common/b': '1', '/common/c': '1', '/prod/b': '2', '/prod/c': '2' });
      const settings = await load({ a: 0, b: 0, c: 0, d: 0 });
      await write({ '/canary/c': '3', '/common/b': '9' });
      expect({ ...settings }).to.deep.equal({ a: 1, b: 2, c: 3, d: 0 });
      expect(settings.$sources).to.deep.equal({ a: '/common/', b: '/prod/', c: '/canary/' });
      await write({ '/canary/c': null, '/prod/b': null, '/common/a': null });
      expect({ ...settings }).to.deep.equal({ a: 0, b: 9, c: 2, d: 0 });
    });

    it('moving a value to an earlier layer in one revision changes only its source', async () => {
      await write({ '/prod/size': '1', '/canary/size': '2' });
      const settings = await load({ size: 0 });
      const changes: unknown[] = [];
      settings.$onChange(changed => changes.push(changed));
      await write({ '/prod/size': '2', '/canary/size': null });
      expect([settings.size, settings.$sources, changes]).to.deep.equal([2, { size: '/prod/' }, []]);
    });

    it('nested keys override single properties, and a list is replaced whole', async () => {
      await write({
        '/common/db/host': 'pg',
        '/common/db/port': '1',
        '/prod/db/port': '2',
        '/common/hosts': '["a","b"]',
        '/canary/hosts': '["c"]',
        '/common/labels/team/name': 'Läden',
        '/common/labels/zone/a': '1',
        '/prod/labels/team/lead': '安',
        '/canary/labels/zone': 'none',
      });
      const settings = await load({ db: { host: '', port: 0, pool: 5 }, hosts: [''], labels: {} });
      expect({ ...settings }).to.deep.equal({
        db: { host: 'pg', port: 2, pool: 5 },
        hosts: ['c'],
        labels: { team: { name: 'Läden', lead: '安' }, zone: 'none' },
      });
      expect(settings.$sources).to.deep.equal({
        'db/host': '/common/',
        'db/port': '/prod/',
        hosts: '/canary/',
        'labels/team/name': '/common/',
        'labels/team/lead': '/prod/',
        'labels/zone': '/canary/',
      });
    });

    it('a JSON object replaces what earlier layers have at its path, and later keys override its properties', async () => {
      await write({ '/common/db/pool': '9', '/prod/db': '{"host":"pg","port":1}', '/canary/db/port': '2' });
      const settings = await load({ db: { host: '', port: 0, pool: 5 } });
      expect(settings.db).to.deep.equal({ host: 'pg', port: 2 });
      expect(settings.$sources).to.deep.equal({ db: '/prod/', 'db/port': '/canary/' });
      await write({ '/prod/db': '{"host' });
      expect(settings.db, 'the last valid value of the layer').to.deep.equal({ host: 'pg', port: 2 });
      expect(settings.$problems.map(({ key }) => key)).to.deep.equal(['/prod/db']);
    });

    for (const [invalid, problem] of [
      ['many', 'is not a number'],
      ['500', 'is not valid (too large)'],
    ] as const)
      it(`a layer whose value ${problem} keeps its last valid value, or else gives way to the earlier layers`, async () => {
        await write({ '/prod/size': '1', '/canary/size': '2' });
        const start = () => load({ size: 0 }, { validate: { size: AT_MOST_100 } });
        const running = await start();
        await write({ '/canary/size': invalid });
        const started = await start();
        await write({ '/prod/size': '3' });
        expect([running.size, started.size]).to.deep.equal([2, 3]);
        expect([...running.$problems, ...started.$problems]).to.deep.equal(
          ['keeps its last value', 'uses the value in "/prod/"'].map(consequence => ({
            name: 'size',
            key: '/canary/size',
            message: `"/canary/size" ${problem}: the setting ${consequence}`,
            usesDefault: false,
          })),
        );
        await write({ '/canary/size': null });
        expect([running.size, running.$problems]).to.deep.equal([3, []]);
      });

    it('an invalid value is a problem only while no later layer overrides it', async () => {
      await write({ '/common/db/port': 'x', '/canary/db/port': '2' });
      const settings = await load({ db: { port: 0 } });
      expect([settings.db.port, settings.$problems]).to.deep.equal([2, []]);
      await write({ '/canary/db/port': null });
      expect(settings.db.port).to.equal(0);
      expect(settings.$problems[0]).to.include({ key: '/common/db/port', usesDefault: true });
    });

    it('an object from nested keys stays when an invalid value hides them', async () => {
      await write({ '/prod/db/port': '1' });
      const settings = await load({ db: { port: 0 } });
      await write({ '/prod/db': 'x' });
      expect(settings.db.port).to.equal(1);
      expect(settings.$problems[0]).to.include({ key: '/prod/db', usesDefault: false });
    });

    it('settings() rejects a list without prefixes, or with an unset one', () => {
      for (const prefixes of [[], ['/common/', undefined as never]])
        expect(() => client.settings(prefixes, {})).to.throw('settings need a prefix');
    });
  }),
);
