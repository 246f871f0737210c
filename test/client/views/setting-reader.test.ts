import { expect } from 'chai';
import { SettingReader } from '../../../client/views/setting-reader.ts';
import { READERS, read } from '../../../config/engine/read.ts';
import { collect } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

describe(
  'reading a nested setting',
  simulated(() => {
    collectProcessWarnings(/ hides /);
    const cluster = TestCluster.forSuite({ nodes: 1 });

    it('a map of objects scans the cache once, not once per object', async () => {
      const client = cluster.client();
      const tenants = { a: { db: { host: '1' } }, b: { db: { host: '2' } }, c: { db: { host: '3' } } };
      for (const [name, { db }] of Object.entries(tenants))
        await client.set(`/app/tenants/${name}/db/host`, db.host);
      await client.set('/app/tenants-old/d', '4');
      const stored = await collect(client.list('/app/', { values: true }));
      const entries = new Map(stored.map(entry => [entry.key, entry]));
      const values = entries.values.bind(entries);
      let scans = 0;
      entries.values = () => {
        scans += 1;
        return values();
      };
      const reader = new SettingReader('tenants', {}, undefined);
      expect(reader.read(read([{ prefix: '/app/', entries }], READERS.settings))).to.deep.equal(tenants);
      expect(scans).to.equal(1);
    });

    async function settingsFor(
      prefix: string,
      stored: Record<string, string>,
      defaults: object,
    ): Promise<object> {
      const client = cluster.client();
      for (const [path, value] of Object.entries(stored)) await client.set(prefix + path, value);
      const settings = client.settings(prefix, defaults);
      await settings.$ready;
      settings.$close();
      return { ...settings };
    }

    it('an instance in a default is refused at any depth, unless it has plain fields', async () => {
      class Opaque {}
      const instances = [new Date(0), new Map(), new Set(), new URL('https://a.example'), /a/, new Opaque()];
      for (const instance of instances)
        for (const value of [instance, { inner: [instance] }])
          expect(() => cluster.client().settings('/class/', { value })).to.throw(
            `"value" has an instance of ${instance.constructor.name} in its default`,
          );
      class Pool {
        size = 1;
      }
      expect(await settingsFor('/class/', { 'pool/size': '2' }, { pool: new Pool() })).to.deep.equal({
        pool: { size: 2 },
      });
    });

    it('a validator makes an instance of the stored text or JSON', async () => {
      const client = cluster.client();
      await client.set('/made/since', '2027-01-08');
      await client.set('/made/hosts', '["a"]');
      const making = <Value>(make: (stored: never) => Value) =>
        ({
          '~standard': {
            version: 1,
            vendor: 'test',
            validate: (stored: unknown) => ({ value: make(stored as never) }),
          },
        }) as const;
      const settings = client.settings(
        '/made/',
        { since: new Date(0), hosts: new Set<string>() },
        {
          validate: {
            since: making((text: string) => new Date(text)),
            hosts: making((list: string[]) => new Set(list)),
          },
        },
      );
      await settings.$ready;
      expect({ ...settings }).to.deep.equal({ since: new Date('2027-01-08'), hosts: new Set(['a']) });
    });

    it('a null default reads only its own key', async () => {
      const stored = { 'banner/text': 'Sale', 'banner/days': '3', 'banners/x': '1' };
      expect(await settingsFor('/null/', stored, { banner: null })).to.deep.equal({
        banner: null,
      });
    });

    it('a stored empty object hides the keys below it', async () => {
      const stored = { db: '{}', 'db/port': '1', tags: '{}', 'tags/a': '2', alone: '{}' };
      const defaults = { db: { host: 'h', port: 0 }, tags: {}, alone: { a: 1 } };
      expect(await settingsFor('/empty/', stored, defaults)).to.deep.equal({
        db: {},
        tags: {},
        alone: {},
      });
    });

    it('a name that starts with a slash is found with and without that slash', async () => {
      const stored = { 'routes/api': '1', 'routes//web': '2', 'routes/web': '3', top: '4' };
      const defaults = { routes: { '/api': 0, '/web': 0 }, '/top': 0 };
      expect(await settingsFor('/slash/', stored, defaults)).to.deep.equal({
        routes: { '/api': 1, '/web': 2 },
        '/top': 4,
      });
    });
  }),
);
