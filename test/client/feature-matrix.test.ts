import { expect } from 'chai';
import type { Change, Client, ClientError, Entry } from '../../client/client.ts';
import { encodeBinaryValue } from '../../src/wire/binary-value.ts';
import { eventually } from '../shared/cluster.ts';
import { backUpAndRestore, clientAs, logIn, restoreOffsetOf } from '../shared/features.ts';
import { long } from '../shared/long.ts';
import { collect, failureOf } from '../shared/scripted-server.ts';
import { simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';

/*
 * Runs every recipe of the client against every feature of the store. Each feature has one node, and each recipe has
 * its own keys and names.
 */

/** `prefix` has the key `a` with `value`, and the key `b` with `2`, which was written at `rev`. */
interface RecipeContext {
  readonly client: Client;
  readonly name: string;
  readonly prefix: string;
  readonly value: string;
  readonly rev: number;
}

/** Longer than any of these tests. */
const ttl = 600;

const RECIPES = {
  async create({ client, prefix, value }) {
    expect(await client.create(`${prefix}a`, 'other')).to.equal(false);
    expect(await client.create(`${prefix}c`, value)).to.equal(true);
    expect((await client.getMany([`${prefix}a`, `${prefix}c`])).map(entry => entry.value)).to.deep.equal([
      value,
      value,
    ]);
  },
  async 'set with a ttl'({ client, prefix, value }) {
    for (let count = 0; count < 12; count += 1) await client.set(`${prefix}a`, value, { ttl });
    expect((await client.get(`${prefix}a`)).lease).to.not.equal(undefined);
  },
  async 'add with a window'({ client, prefix }) {
    expect(await client.add(`${prefix}b`, 1, { window: ttl })).to.include({ value: 3 });
    expect((await client.get(`${prefix}b`)).lease).to.not.equal(undefined);
  },
  async transaction({ client, prefix, value }) {
    const append = () =>
      client.transaction(async tx => {
        tx.set(`${prefix}b`, String(Number(await tx.get(`${prefix}b`)) + 1));
        tx.set(`${prefix}c`, (await tx.get(`${prefix}a`)) ?? '');
      });
    await Promise.all([append(), append(), append()]);
    const entries = await collect<Entry>(client.list(prefix, { values: true }));
    expect(entries.map(entry => entry.value)).to.deep.equal([value, '5', value]);
  },
  async watch({ client, prefix, value }) {
    const { rev } = await client.set(`${prefix}b`, '2');
    await client.set(`${prefix}c`, value);
    const events: unknown[] = [];
    for await (const update of client.watch(prefix, { from: rev })) {
      if (update.type !== 'reset')
        events.push(...update.events.map(event => [event.key, 'value' in event && event.value]));
      if (update.type === 'reset' || events.length === 2) break;
    }
    expect(events).to.deep.equal([
      [`${prefix}b`, '2'],
      [`${prefix}c`, value],
    ]);
  },
  async cached({ client, prefix, value }) {
    const cache = client.cached(prefix);
    await cache.ready;
    expect(cache.get(`${prefix}a`)).to.equal(value);
    await client.remove(`${prefix}a`);
    await eventually('the cache drops the key', () => cache.size === 1);
    cache.close();
  },
  async settings({ client, prefix, value }) {
    const settings = client.settings(prefix, { a: '', b: 0, db: { port: 1 } });
    await settings.$ready;
    await client.set(`${prefix}db/port`, '5432');
    await eventually('the nested setting changes', () => settings.db.port === 5_432);
    expect({ ...settings }).to.include({ a: value, b: 2 });
    settings.$close();
  },
  async history({ client, prefix, value, rev }) {
    await client.set(`${prefix}a`, 'later');
    expect((await client.history(`${prefix}a`)).events).to.have.length(2);
    expect(await client.getAt(`${prefix}a`, rev)).to.include({ value });
    const entries = await collect<Entry>(client.listAt(prefix, rev));
    expect(entries.map(entry => entry.value)).to.deep.equal([value, '2']);
    const changes = await collect<Change>(client.changes(prefix));
    expect(changes.filter(change => 'key' in change)).to.have.length(3);
  },
  async lease({ client, prefix, value }) {
    const lease = await client.lease(ttl);
    await client.set(`${prefix}a`, value, { lease: lease.id });
    await lease.revoke();
    expect((await client.get(`${prefix}a`)).value).to.equal(null);
  },
  async lock({ client, name, prefix, value }) {
    const fences: number[] = [];
    const work = () =>
      client.withLock(
        name,
        async ({ guard, fence }) => {
          await client.transaction(tx => tx.set(`${prefix}a`, value), { if: guard });
          fences.push(fence);
          return guard;
        },
        { ttl, value },
      );
    const [guard] = await Promise.all([work(), work()]);
    expect(fences[1]).to.be.above(Number(fences[0]));
    expect(await failureOf<ClientError>(client.set(`${prefix}a`, '', { if: guard }))).to.include({
      code: 'CONFLICT',
    });
  },
  async lead({ client, name, value }) {
    expect(await client.lead(name, value, () => client.leader(name), { ttl })).to.include({ value });
    expect(await client.leader(name)).to.equal(null);
  },
  async once({ client, name }) {
    for (let day = 0; day < 12; day += 1) {
      const run = () => client.once(name, `2027-${day}`, () => {}, { ttl });
      expect(await Promise.all([run(), run()])).to.have.members([true, false]);
    }
  },
  async services({ client, name, value }) {
    const instance = { id: 'one', address: '127.0.0.1:80', meta: { value } };
    const registration = await client.register(name, instance, { ttl });
    const services = client.services(name);
    await services.ready;
    expect(services.list()).to.deep.equal([instance]);
    await registration.withdraw();
    await eventually('the instance is deregistered', () => services.list().length === 0);
    services.close();
  },
} satisfies Record<string, (given: RecipeContext) => Promise<void>>;
type RecipeName = keyof typeof RECIPES;
const NAMES = Object.keys(RECIPES) as RecipeName[];

interface Feature {
  /** Whether it runs without `--all`. */
  readonly isQuick?: boolean;
  readonly value?: string;
  /** Runs before the keys are written, and resolves with the client under test. */
  setUp?(cluster: TestCluster): Promise<Client>;
  readonly hasLeasedKeys?: boolean;
  /** Runs after the keys are written, and resolves with the client under test from then on. */
  afterSeeding?(cluster: TestCluster): Promise<Client>;
  /** The recipes that must reject, with their error code. */
  readonly errors?: Partial<Record<RecipeName, string>>;
}

function asUser(role: Readonly<Record<string, unknown>>, namespace?: string): NonNullable<Feature['setUp']> {
  return async cluster => {
    await cluster.bootstrap({ nodes: 1 });
    await logIn(cluster, role);
    const client = clientAs(cluster, 'app');
    return namespace === undefined ? client : client.namespace(namespace);
  };
}

const errorsFor = (code: string, ...names: RecipeName[]) =>
  Object.fromEntries(names.map(name => [name, code]));

const FEATURES: Readonly<Record<string, Feature>> = {
  'a user with one prefix': {
    setUp: asUser({ write: ['/app/'] }),
    errors: errorsFor('DENIED', 'lock', 'lead', 'once', 'services'),
  },
  'a namespace in the prefix of a user with the documented quotas': {
    isQuick: true,
    setUp: asUser(
      { write: ['/shop/'], limits: { keys: 1_000, bytes: 10_000_000, leases: 10, watches: 100 } },
      '/shop/',
    ),
  },
  'exhausted quotas': {
    setUp: asUser({ write: [''] }),
    async afterSeeding(cluster) {
      const client = clientAs(cluster, 'app');
      await client.grant(ttl);
      await clientAs(cluster, 'root').request('set-role', { role: 'app', limits: { keys: 1, leases: 1 } });
      return client;
    },
    errors: errorsFor(
      'LIMIT_REACHED',
      'create',
      'transaction',
      'watch',
      'settings',
      'lease',
      'lock',
      'lead',
      'once',
      'services',
    ),
  },
  'leased keys': { hasLeasedKeys: true },
  'binary values': { value: encodeBinaryValue(Buffer.from([0, 0xff, 0xfe, 0x0d, 0x0a, 0x80])) },
  'a restored cluster': {
    hasLeasedKeys: true,
    afterSeeding: backUpAndRestore,
  },
};

describe(
  'each recipe combined with each feature',
  simulated(() => {
    for (const [title, feature] of Object.entries(FEATURES))
      (feature.isQuick ? describe : long.describe)(title, () => {
        const { value = 'one', errors = {} } = feature;
        const revisions: number[] = [];
        const cluster = new TestCluster();
        let client: Client;
        let revisionOffset = 0;

        before(async () => {
          client = await (feature.setUp?.(cluster) ??
            cluster.bootstrap({ nodes: 1 }).then(() => cluster.client()));
          const options = feature.hasLeasedKeys ? { ttl } : {};
          for (const index of NAMES.keys()) {
            await client.set(`/app/${index}/a`, value, options);
            revisions.push((await client.set(`/app/${index}/b`, '2', options)).rev);
          }
          client = (await feature.afterSeeding?.(cluster)) ?? client;
          if (feature.afterSeeding === backUpAndRestore) revisionOffset = await restoreOffsetOf(client);
        });
        after(() => cluster.close());

        for (const [index, name] of NAMES.entries()) {
          const code = errors[name];
          it(code === undefined ? `${name} works` : `${name} rejects with ${code}`, async () => {
            const given = {
              client,
              name: `name${index}`,
              prefix: `/app/${index}/`,
              value,
              rev: revisionOffset + (revisions[index] ?? 0),
            };
            if (code === undefined) await RECIPES[name](given);
            else expect(await failureOf<ClientError>(RECIPES[name](given))).to.include({ code });
          });
        }
      });
  }),
);
