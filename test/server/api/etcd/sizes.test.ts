import { expect } from 'chai';
import { TRANSPORTS } from '../../../../server/node/options.ts';
import { DEFAULT_HISTORY } from '../../../../server/state/history.ts';
import { encodeBinaryValue } from '../../../../src/wire/binary-value.ts';
import { MAX_ETCD_WRITE_BYTES } from '../../../../src/wire/limits.ts';
import { backUpAndRestore } from '../../../shared/features.ts';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';

/** The longest value of a Put with a key of two bytes. */
const MAX_VALUE_BYTES = MAX_ETCD_WRITE_BYTES - 8;
/** Text, text that JSON doubles in part, text that it escapes to six times its size, and binary data. */
const FILLS = ['x', 'line\n', '\0', '\xff'];
const TOO_LARGE = { code: 3, error: 'etcdserver: request is too large' };
const TIMEOUT_MS = 300_000;

const largest = (fill: string) => ''.padEnd(MAX_VALUE_BYTES, fill);
const stored = (bytes: string) => encodeBinaryValue(Buffer.from(bytes, 'latin1'));

interface KeyValue {
  readonly value: string;
}
interface Reply {
  readonly code?: number;
  readonly error?: string;
  readonly kvs: readonly KeyValue[];
  readonly prevKv: KeyValue;
  readonly prevKvs: readonly KeyValue[];
  readonly responses: readonly Readonly<Record<string, Reply>>[];
}

async function call(client: EtcdClient, method: string, request: object): Promise<Reply> {
  return (await client.outcome(method, request)) as Reply;
}

for (const transport of TRANSPORTS) {
  // grpc-js cannot run in a simulation.
  const onPlatform: typeof simulated = transport === 'grpc' ? declare => declare : simulated;
  long.describe(
    `large etcd requests and replies at a follower, over the ${transport} transport`,
    onPlatform(function () {
      this.timeout(TIMEOUT_MS);
      const cluster = new TestCluster();
      const options = { transport, etcd: { host: '127.0.0.1', port: 0 } };
      let client: EtcdClient;

      before(async () => {
        for (const id of ['n1', 'n2', 'n3']) await cluster.start(id, options);
        const leader = await cluster.initialise('n1', 'n2');
        client = new EtcdClient(cluster.etcdAddress(leader === 'n1' ? 'n2' : 'n1'));
      });

      after(async () => {
        client.close();
        await cluster.close();
      });

      it('a Put up to etcd’s limit is stored whatever its bytes are, and a larger one is rejected', async () => {
        for (const [index, fill] of FILLS.entries()) {
          const [key, value] = [`v${index}`, largest(fill)];
          expect((await call(client, 'Put', { key, value })).error).to.equal(undefined);
          expect((await call(client, 'Range', { key })).kvs[0]?.value === value, key).to.equal(true);
          expect(await call(client, 'Put', { key, value: `${value}x` })).to.deep.equal(TOO_LARGE);
        }
        expect((await call(client, 'Put', { key: 'v', value: 'x'.repeat(2_097_152) })).code).to.equal(8);
      });

      it('a Txn is accepted although JSON escapes it to six times its size', async () => {
        const value = '\0'.repeat(156_000);
        const success = Array.from({ length: 10 }, (_, index) => ({
          requestPut: { key: `t${index}`, value },
        }));
        expect(await call(client, 'Txn', { success })).to.include({ succeeded: true });
      });

      it('a Txn that compares and writes returns several megabytes', async () => {
        const value = largest('x');
        await call(client, 'Put', { key: 'r1', value });
        const read = { requestRange: { key: 'r1' } };
        const { responses } = await call(client, 'Txn', {
          compare: [{ key: 'r1', target: 3, result: 0, value: value.slice(100) }],
          failure: [read, { requestPut: { key: 'r2' } }, read],
        });
        const matches = responses.map(({ responseRange }) => responseRange?.kvs[0]?.value === value);
        expect(matches).to.deep.equal([true, false, true]);
      });

      it('a DeleteRange returns several megabytes of previous values', async () => {
        const value = largest('\xff');
        for (const key of ['d1', 'd2']) await call(client, 'Put', { key, value });
        const { prevKvs } = await call(client, 'DeleteRange', { key: 'd', rangeEnd: 'e', prevKv: true });
        expect(prevKvs.map(kv => kv.value === value)).to.deep.equal([true, true]);
      });

      it('transactions nest as deep as in etcd', async () => {
        const nested = (depth: number): object => ({
          success: [depth === 1 ? { requestPut: { key: 'deep' } } : { requestTxn: nested(depth - 1) }],
        });
        expect(await call(client, 'Txn', nested(128))).to.include({ succeeded: true });
        expect((await call(client, 'Range', { key: 'deep' })).kvs).to.have.length(1);
        expect((await call(client, 'Txn', nested(129))).error).to.include('too many operations');
      });

      it('large values reach a new member in a snapshot, and survive its restart', async () => {
        await call(client, 'Put', { key: 's1', value: largest('\xff') });
        for (const id of ['n1', 'n2']) await cluster.request(id, { op: 'snapshot', timeout: 60_000 });
        await cluster.addLearner('n3');
        await call(client, 'Put', { key: 's2', value: largest('\0') });
        await cluster.waitForEqualState('n1', 'n3');
        await cluster.stop('n3');
        await cluster.start('n3', options);
        await cluster.waitForEqualState('n1', 'n3');
      });
    }),
  );
}

long.describe(
  'values of the size that etcd accepts',
  simulated(function () {
    this.timeout(TIMEOUT_MS);
    const [first, second] = [largest('\xff').slice(2), largest('line\n')];
    const cluster = TestCluster.forEachTest();
    let client: EtcdClient;

    async function start(): Promise<void> {
      await cluster.bootstrap(ONE_NODE);
      client = new EtcdClient(cluster.etcdAddress('n1'));
    }

    it('native clients read and watch them, but write them only with `large`', async () => {
      await start();
      const admin = cluster.client();
      await call(client, 'Put', { key: '/a', value: first });
      const { prevKv } = await call(client, 'Put', { key: '/a', value: first, prevKv: true });
      expect(prevKv.value === first).to.equal(true);
      const value = stored(first);
      const { rev, mod } = await admin.get('/a');
      const holdsValue = (reply: unknown) => JSON.stringify(reply).split(value).length - 1;
      expect(holdsValue(await admin.request('list', { prefix: '/', values: true }))).to.equal(1);
      expect(holdsValue(await admin.request('txn', { else: [], ...thenGet('/a') }))).to.equal(1);
      expect(holdsValue(await admin.request('changes', { from: rev }))).to.equal(2);
      for await (const update of admin.watch({ key: '/a' }, { from: mod, prev: true })) {
        if (update.type !== 'events') continue;
        expect(holdsValue(update)).to.equal(2);
        break;
      }
      const codeOf = (fields: object) =>
        admin.request('set', { key: '/b', value, ...fields }).catch(e => e.code);
      expect(await codeOf({})).to.equal('LINE_TOO_LONG');
      expect(await codeOf({ large: true })).to.include({ ok: true });
      expect(await codeOf({ large: true, value: `${value}${'x'.repeat(100)}` })).to.equal('TOO_LARGE');
    });

    it('backup and restore, export and import, and move keep them', async () => {
      await start();
      await call(client, 'Put', { key: '/a', value: first });
      await call(client, 'Put', { key: '/b', value: second });
      const admin = await backUpAndRestore(cluster);
      const file = cluster.write('keys.ndjson', (await cluster.run('export', '/')).out);
      expect((await cluster.run('import', file, '--prefix', '/copy')).err).to.equal('');
      expect((await cluster.run('move', '/copy/a', '/moved')).err).to.equal('');
      expect((await admin.get('/moved')).value === stored(first)).to.equal(true);
      expect((await admin.get('/copy/b')).value === second).to.equal(true);
    });
  }),
);

long.describe(
  'the history of a node with an etcd port',
  simulated(function () {
    this.timeout(TIMEOUT_MS);

    it('it exceeds 10,000 revisions, unless a flag limits it', async () => {
      const cluster = new TestCluster();
      const etcd = { host: '127.0.0.1', port: 0 };
      try {
        for (const [options, isRetained] of [
          [{ etcd }, true],
          [{ etcd, history: DEFAULT_HISTORY }, false],
        ] as const) {
          await cluster.close();
          await cluster.bootstrap({ nodes: 1, ...options });
          const admin = cluster.client();
          for (let batch = 0; batch < 11; batch += 1)
            await Promise.all(Array.from({ length: 920 }, () => admin.set('/k', '')));
          const { oldest } = await admin.request('changes', { limit: 1 });
          expect((oldest as { rev: number }).rev === 0).to.equal(isRetained);
        }
      } finally {
        await cluster.close();
      }
    });
  }),
);

function thenGet(key: string): object {
  return { then: [{ op: 'get', key }] };
}
