import { expect } from 'chai';
import type * as raftline from '../../client/client.ts';
import { type Client, connect } from '../../client/client.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { long } from '../shared/long.ts';
import { collect } from '../shared/scripted-server.ts';
import { TestCluster } from '../shared/test-cluster.ts';

type OptionalName<Options> = {
  [Name in keyof Options]-?: object extends Pick<Options, Name> ? Name : never;
}[keyof Options];

/** It compiles only with all the options of the type, and only if each of them accepts `undefined`. */
const unset = <Options>(options: Record<OptionalName<Options>, undefined> & Partial<Options>) => options;

const _ = undefined;
const CALL = unset<raftline.CallOptions>({ timeout: _, signal: _ });
const READ = unset<raftline.ReadOptions>({ ...CALL, read: _ });
const WRITE = unset<raftline.WriteOptions & raftline.ApplyOptions>({ ...CALL, message: _ });
const CHANGE = unset<raftline.ChangeOptions & raftline.TransactionOptions>({ ...WRITE, if: _ });
const KEEP = unset<raftline.KeepOptions>({ ttl: _, signal: _ });
const SELECTION = unset<raftline.SelectionOptions>({ ...CALL, plainPrefix: _ });
const PLAN = unset<raftline.PlanOptions>({
  ...SELECTION,
  exclude: _,
  onHidden: _,
  includeEncrypted: _,
  identity: _,
});
const RANGE = unset<raftline.RangeFields>({
  ...{ to: _, limit: _, by: _, bytes: _, desc: _, only: _ },
  ...{ minMod: _, maxMod: _, minCreate: _, maxCreate: _ },
});
const CLIENT = unset<raftline.ClientOptions>({
  ...{ user: _, password: _, tls: _, identity: _ },
  ...{ timeout: _, lookup: _, shuffle: _, failFast: _, session: _ },
});
unset<raftline.TlsOptions>({ ca: _, cert: _, key: _ });

/** Each call with what it resolves to. They run in order, in an empty namespace. */
const CALLS: Record<string, [call: (client: Client) => Promise<unknown>, expected: unknown]> = {
  set: [
    async client =>
      (
        await client.set(
          'a',
          '1',
          unset<raftline.SetOptions<number>>({ ...CHANGE, prev: _, ttl: _, lease: _, keep: _ }),
        )
      ).ok,
    true,
  ],
  add: [
    async client =>
      (await client.add('a', _, unset<raftline.AddOptions>({ ...CHANGE, prev: _, ttl: _, window: _ }))).value,
    2,
  ],
  get: [async client => (await client.get('a', READ)).value, '2'],
  range: [
    async client =>
      (await client.range('a', unset<raftline.RangeOptions>({ ...RANGE, ...READ, rev: _ }))).count,
    1,
  ],
  list: [
    client =>
      collect(client.list('', unset<raftline.ListOptions>({ ...READ, depth: _, values: _, limit: _ }))),
    ['a'],
  ],
  history: [
    async client =>
      (await client.history('a', unset<raftline.HistoryOptions>({ ...CALL, from: _ }))).events.length,
    2,
  ],
  changes: [
    async client =>
      (
        await collect(client.changes('', unset<raftline.ChangesOptions>({ ...CALL, since: _, from: _ })))
      ).filter(({ type }) => type === 'set').length,
    2,
  ],
  txn: [
    async client => {
      const steps: raftline.TxnOp[] = [
        { op: 'set', key: 'from/b', value: '', if: _, lease: _, prev: _, keep: _ },
        { op: 'add', key: 'from/c', by: 1, if: _, prev: _, ttl: _, window: _ },
        { op: 'remove', key: 'a', to: _, if: _, prev: _ },
        { op: 'range', key: 'a', ...RANGE },
        { op: 'list', prefix: _, depth: _, values: _, limit: _, after: _ },
      ];
      return (await client.txn({ ...unset<raftline.Txn>({ if: _, else: _, large: _ }), then: steps }, WRITE))
        .results.length;
    },
    5,
  ],
  transaction: [client => client.transaction(tx => tx.set('a', '1', { lease: _ }), CHANGE), undefined],
  remove: [
    async client => (await client.remove('a', unset<raftline.RemoveOptions>({ ...CHANGE, prev: _ }))).removed,
    1,
  ],
  grant: [
    async client => (await client.grant(60, unset<raftline.GrantOptions>({ ...CALL, lease: _ }))).ttl,
    60,
  ],
  diff: [
    async client =>
      (await client.diff({ key: 'from/b', recursive: _ }, { key: 'from/c' }, SELECTION)).differences.length,
    1,
  ],
  planPromote: [
    async client => {
      const plan = await client.planPromote(
        'from/',
        'to/',
        unset<raftline.PromoteOptions>({ ...PLAN, prune: _ }),
      );
      await plan.apply(WRITE);
      return collect(client.list('to/'));
    },
    ['to/b', 'to/c'],
  ],
  setPolicy: [
    async client => {
      await client.setPolicy('to/', { keepVersions: 3 });
      const change = unset<raftline.PolicyChange>({
        ...{ keepVersions: _, keepLeased: _, sensitive: _, schema: _ },
        ...{ partial: _, encrypt: _, recipients: _, pinned: _ },
      });
      await client.setPolicy('to/', { ...change, sensitive: ['b'] }, CALL);
      return (await client.policies(CALL)).map(({ keepVersions }) => keepVersions);
    },
    [3],
  ],
  watch: [
    async client => {
      const options = unset<raftline.WatchOptions>({
        from: _,
        initial: _,
        prev: _,
        who: _,
        progress: _,
        signal: _,
        onCurrent: _,
      });
      const { rev } = await client.set('watched', '');
      for await (const { type } of client.watch('watched', { ...options, from: rev })) return type;
      return undefined;
    },
    'events',
  ],
  settings: [
    async client => {
      const options = unset<raftline.SettingsOptions<{ c: number }>>({
        cacheFile: _,
        validate: _,
        required: _,
        onInvalid: _,
      });
      const settings = client.settings('to/', { c: 0 }, { ...options, validate: { c: _ } });
      await Promise.all([settings.$ready, client.settings('to/', { c: 0 }, options).$ready]);
      return settings.c;
    },
    1,
  ],
  withLock: [
    client =>
      client.withLock(
        'a',
        () => 'held',
        unset<raftline.LockOptions>({ ...KEEP, wait: _, value: _, onWait: _ }),
      ),
    'held',
  ],
  lead: [client => client.lead('a', 'me', async () => 'led', KEEP), 'led'],
  once: [
    client =>
      client.once('a', '2027', () => {}, unset<raftline.OnceOptions>({ ...KEEP, keep: _, attempts: _ })),
    true,
  ],
  register: [async client => (await client.register('web', { id: '1', address: 'a:1' }, KEEP)).isThere, true],
};

long.describe('options that are undefined', function () {
  this.timeout(60_000);
  const cluster = new TestCluster();
  const addresses = { lines: '', gRPC: '' };

  before(async () => {
    const grpcAddress = await freeAddress();
    await cluster.bootstrap({ nodes: 1, grpcListen: parseAddress(grpcAddress) });
    Object.assign(addresses, { lines: cluster.address('n1'), gRPC: `grpc://${grpcAddress}` });
  });
  after(() => cluster.close());

  for (const protocol of ['lines', 'gRPC'] as const)
    it(`count as absent in every call, over ${protocol}`, async () => {
      await connect(addresses[protocol], CLIENT).close();
      // On a busy machine, loading the gRPC library can outlast the default timeout.
      const client = connect(addresses[protocol], {
        ...CLIENT,
        timeout: 30_000,
        session: { ttl: _ },
      }).namespace(`/${protocol}/`);
      try {
        for (const [name, [call, expected]] of Object.entries(CALLS))
          expect(await call(client), name).to.deep.equal(expected);
      } finally {
        await client.close();
      }
    });
});
