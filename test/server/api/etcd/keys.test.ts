import { expect } from 'chai';
import { withSeed } from '../../../../tools/shared/random.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { sendHttp } from '../http/http-client.ts';
import { EtcdClient } from './etcd-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';
import { simulatedEtcd3 } from './etcd3-client.ts';
import { compareWithModel } from './key-comparison.ts';

interface Range {
  readonly kvs: readonly { readonly key: string }[];
  readonly count: number;
  readonly more: boolean;
}

interface Txn {
  readonly responses: readonly { readonly responseRange?: Range }[];
}

const put = (key: string, extraFields: object = {}) => ({ requestPut: { key, value: '1', ...extraFields } });
const remove = (key: string, rangeEnd = '') => ({ requestDeleteRange: { key, rangeEnd } });
const txn = (...success: readonly object[]) => ({ requestTxn: { success } });
const DUPLICATE_KEY_MESSAGE = 'duplicate key given in txn request';

/** Requests that etcd rejects, with the status code and the message after `etcdserver: `. Clients compare both. */
const REJECTED: readonly (readonly [method: string, request: object, code: number, text: string])[] = [
  ['Range', { key: '' }, 3, 'key is not provided'],
  ['Range', { key: 'a', sortTarget: 5 }, 3, 'invalid sort option'],
  ['Range', { key: 'a', revision: 1_000_000 }, 11, 'mvcc: required revision is a future revision'],
  ['Put', { value: '1' }, 3, 'key is not provided'],
  ['Put', { key: 'a', value: '1', ignoreValue: true }, 3, 'value is provided'],
  ['Put', { key: 'a', lease: 7, ignoreLease: true }, 3, 'lease is provided'],
  ['Put', { key: 'absent', ignoreValue: true }, 3, 'key not found'],
  ['Put', { key: 'absent', lease: 7 }, 5, 'requested lease not found'],
  ['Put', { key: 'k'.repeat(1_025) }, 3, 'request is too large'],
  ['DeleteRange', { key: '' }, 3, 'key is not provided'],
  ['Txn', { success: [{}] }, 3, 'key not found'],
  ['Txn', { success: Array(129).fill(remove('a')) }, 3, 'too many operations in txn request'],
  [
    'Txn',
    { success: [...Array(64).fill(remove('a')), txn(...Array(65).fill(remove('a')))] },
    3,
    'too many operations in txn request',
  ],
  ['Txn', { success: [put('a'), put('a')] }, 3, DUPLICATE_KEY_MESSAGE],
  ['Txn', { failure: [put('b'), remove('a', 'c')] }, 3, DUPLICATE_KEY_MESSAGE],
  ['Txn', { success: [txn(put('a')), put('a')] }, 3, DUPLICATE_KEY_MESSAGE],
  ['Txn', { success: [txn(remove('a')), txn(put('a'))] }, 3, DUPLICATE_KEY_MESSAGE],
];

describe(
  'the etcd KV service',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);
    let client: EtcdClient;

    before(async () => {
      client = new EtcdClient(cluster.etcdAddress('n1'));
    });

    long.it('random requests get the same replies as from a model of etcd', () =>
      withSeed(random => compareWithModel(client, random, 150)),
    );

    slow.it('requests that etcd rejects get its status codes and messages', async () => {
      for (const [method, request, code, text] of REJECTED) {
        const reply = await client.outcome(method, request);
        expect(reply, `${method} ${JSON.stringify(request)}`).to.deep.equal({
          code,
          error: `etcdserver: ${text}`,
        });
      }
    });

    long.it(
      'a large range read is one reply at one revision, and does not block other requests',
      async () => {
        const keys = Array.from({ length: 10_000 }, (_, index) => `long/${String(index).padStart(5, '0')}`);
        for (let index = 0; index < keys.length; index += 100) {
          const success = keys.slice(index, index + 100).map(key => put(key));
          await client.outcome('Txn', { success });
        }
        const wholeRange = { key: 'long/', rangeEnd: 'long0' };
        const read = async (request: object) =>
          (await client.outcome('Range', { ...wholeRange, ...request })) as Range;
        const [fullRange] = await Promise.all([
          read({}),
          client.outcome('Put', { key: 'long/99999', value: '2' }),
        ]);
        const names = fullRange.kvs.map(({ key }) => key).filter(key => key !== 'long/99999');
        expect(names).to.deep.equal(keys);
        await client.outcome('DeleteRange', { key: 'long/99999' });
        const last = await read({ sortOrder: 2, limit: 9_000 });
        expect(last.kvs.map(({ key }) => key)).to.deep.equal(keys.slice(1_000).reverse());
        expect([last.more, last.count]).to.deep.equal([true, 10_000]);
        const keysOnly = await read({ keysOnly: true, limit: 10_000 });
        expect([keysOnly.kvs.length, keysOnly.more]).to.deep.equal([10_000, false]);
        const newest = await read({ sortTarget: 2, sortOrder: 2 });
        expect(newest.kvs.map(({ key }) => key).slice(98, 101)).to.deep.equal(
          [9_998, 9_999, 9_800].map(index => keys[index]),
        );
        const first = await read({ sortTarget: 2, sortOrder: 2, limit: 3, keysOnly: true });
        expect(first.kvs.map(({ key }) => key)).to.deep.equal(keys.slice(9_900, 9_903));
        expect([first.more, first.count, newest.count]).to.deep.equal([true, 10_000, 10_000]);
        const [inTxn] = ((await client.outcome('Txn', { success: [{ requestRange: wholeRange }] })) as Txn)
          .responses;
        expect(inTxn?.responseRange).to.deep.equal(await read({}));
        const json = await sendHttp(cluster.etcdAddress('n1'), '/v3/kv/txn', {
          body: JSON.stringify({ success: [{ request_range: { key: 'bG9uZy8=', range_end: 'bG9uZzA=' } }] }),
        });
        const { responses } = JSON.parse(json.text) as { responses: [{ response_range: Range }] };
        const { kvs, count } = responses[0].response_range;
        expect(kvs.map(({ key }) => atob(key))).to.deep.equal(keys);
        expect(count).to.equal('10000');
        await client.outcome('DeleteRange', wholeRange);
      },
    );

    it('a key has the same revisions over the etcd API and the line protocol', async () => {
      const etcd = simulatedEtcd3(cluster.etcdAddress('n1'));
      await cluster.request('n1', { op: 'set', key: '/app/db', value: 'mysql' });
      const { header } = await etcd.put('/app/db').value('pg');
      const entry = await cluster.request('n1', { op: 'get', key: '/app/db' });
      expect([entry.value, entry.mod, entry.version]).to.deep.equal(['pg', Number(header.revision), 2]);
      await cluster.request('n1', { op: 'set', key: '/app/größe', value: '10' });
      expect(await etcd.getAll().prefix('/app/').strings()).to.deep.equal({
        '/app/db': 'pg',
        '/app/größe': '10',
      });
    });

    slow.it('a binary value survives a round trip, and is a data URL for native clients', async () => {
      const url = 'data:application/octet-stream;base64,/wA=';
      const values = ['\xff\x00', url, 'text', '\xc3'];
      for (const [index, value] of values.entries())
        await client.outcome('Put', { key: `/bytes/${index}`, value });
      const range = { key: '/bytes/', rangeEnd: '/bytes0' };
      const valuesOf = async (extraFields = {}) => {
        const { kvs } = (await client.outcome('Range', { ...range, ...extraFields })) as {
          kvs: { value: string }[];
        };
        return kvs.map(({ value }) => value);
      };
      expect(await valuesOf()).to.deep.equal(values);
      expect(await valuesOf({ sortTarget: 4 }), 'in the order of their bytes').to.deep.equal(
        values.toSorted(),
      );
      expect((await cluster.request('n1', { op: 'get', key: '/bytes/0' })).value).to.equal(url);

      await cluster.request('n1', { op: 'set', key: '/bytes/4', value: url });
      const compare = { key: '/bytes/4', target: 3, value: '\xff\x00' };
      const success = [put('/bytes/4', { value: '\xfe', prevKv: true })];
      const { responses } = (await client.outcome('Txn', { compare: [compare], success })) as {
        responses: [{ responsePut: { prevKv: { value: string } } }];
      };
      expect(responses[0].responsePut.prevKv.value).to.equal('\xff\x00');
      await client.outcome('Put', { key: compare.key, value: '\0\0\0\xc8' });
      const isLess = await client.outcome('Txn', {
        compare: [{ ...compare, result: 2, value: '\0\0\x01\0' }],
      });
      expect(isLess).to.include({ succeeded: true });
    });

    it('both branches of a nested transaction may put the same key, and a later operation may delete it', async () => {
      const branches = { requestTxn: { success: [put('x')], failure: [put('x')] } };
      const { responses } = (await client.outcome('Txn', { success: [branches, txn(remove('x'))] })) as {
        responses: [];
      };
      expect(responses).to.have.length(2);
    });

    it('a range with a sort target but no sort order is sorted in ascending order', async () => {
      for (const [key, value] of ['s1', 's2', 's3'].entries())
        await client.outcome('Put', { key: value, value: String(3 - key) });
      const sorted = (await client.outcome('Range', { key: 's', rangeEnd: 't', sortTarget: 4 })) as Range;
      expect(sorted.kvs.map(({ key }) => key)).to.deep.equal(['s3', 's2', 's1']);
    });

    it('a transaction that only reads adds no entry to the log', async () => {
      await client.outcome('Put', { key: 'r', value: '1' });
      const { commit } = await cluster.request('n1', { op: 'status' });
      const reads = [{ requestRange: { key: 'r' } }, { requestRange: { key: 'r', rangeEnd: 's' } }];
      const { responses } = (await client.outcome('Txn', { success: reads })) as Txn;
      expect(responses.map(({ responseRange }) => responseRange?.count)).to.deep.equal([1, 1]);
      expect((await cluster.request('n1', { op: 'status' })).commit).to.equal(commit);
    });

    it('63-bit lease ids keep their full precision in range replies and transaction comparisons', async () => {
      const lease = '7587862094990313479';
      const { kv } = simulatedEtcd3(cluster.etcdAddress('n1'));
      await cluster.request('n1', { op: 'grant', ttl: 600, lease });
      await kv.put({ key: Buffer.from('owned'), value: Buffer.from('1'), lease });
      const leaseEquals = async (number: string) => {
        const compare = {
          key: Buffer.from('owned'),
          result: 'Equal',
          target: 'Lease',
          lease: number,
        } as const;
        return (await kv.txn({ compare: [compare] })).succeeded;
      };
      expect([
        await leaseEquals(lease),
        await leaseEquals('7587862094990313478'),
        await leaseEquals('-1'),
      ]).to.deep.equal([true, false, false]);
      expect((await kv.range({ key: Buffer.from('owned') })).kvs[0]?.lease).to.equal(lease);
    });

    slow.it('the compaction revision is the oldest revision that can be watched and read', async () => {
      const { revision: before } = (await client.outcome('Put', { key: 'c', value: '1' })) as {
        revision: number;
      };
      const revision = before + 1;
      await client.outcome('Put', { key: 'c', value: '2' });
      await client.outcome('Put', { key: 'c', value: '3' });
      expect(await client.outcome('Compact', { revision })).to.deep.equal({ revision: revision + 1 });
      const watcher = await simulatedEtcd3(cluster.etcdAddress('n1'))
        .watch()
        .key('c')
        .startRevision(`${revision}`)
        .watcher();
      const first = await new Promise<string>(resolve =>
        watcher.on('put', ({ value }) => resolve(`${value}`)),
      );
      expect(first).to.equal('2');
      await watcher.cancel();
      const watch = await cluster.request('n1', { op: 'watch', key: 'c', from: before });
      expect(watch.error).to.include({ code: 'COMPACTED', compacted: before });
      const { kvs } = (await client.outcome('Range', { key: 'c', revision })) as Range;
      expect(kvs).to.have.length(1);
      const compactedMessage = 'etcdserver: mvcc: required revision has been compacted';
      for (const reply of [
        await client.outcome('Range', { key: 'c', revision: before }),
        await client.outcome('Compact', { revision }),
      ])
        expect(reply).to.deep.equal({ code: 11, error: compactedMessage });
      const futureRevMessage = 'etcdserver: mvcc: required revision is a future revision';
      expect(await client.outcome('Compact', { revision: 1e9 })).to.deep.equal({
        code: 11,
        error: futureRevMessage,
      });
    });

    it('the current revision stays readable after the history is compacted up to it', async () => {
      const { revision: rev } = (await client.outcome('Put', { key: 'p', value: '1' })) as {
        revision: number;
      };
      await cluster.request('n1', { op: 'compact', rev });
      const { kvs } = (await client.outcome('Range', { key: 'p', revision: rev })) as Range;
      expect(kvs).to.have.length(1);
    });

    long.it('a Range reply may exceed the line protocol’s maximum line length', async () => {
      const value = 'v'.repeat(500_000);
      for (const key of ['l1', 'l2', 'l3']) await client.outcome('Put', { key, value });
      const { kvs, more } = (await client.outcome('Range', { key: 'l', rangeEnd: 'm' })) as Range;
      expect([kvs.length, more]).to.deep.equal([3, false]);
    });

    long.it('the ranges of a read-only transaction are rejected if they are too large in total', async () => {
      const value = 'v'.repeat(500_000);
      for (const key of ['t1', 't2']) await client.outcome('Put', { key, value: value.padEnd(700_000) });
      const reads = (count: number) => Array(count).fill({ requestRange: { key: 't', rangeEnd: 'u' } });
      const { responses } = (await client.outcome('Txn', { success: reads(2) })) as Txn;
      expect(responses.map(({ responseRange }) => responseRange?.kvs.length)).to.deep.equal([2, 2]);
      const rejected = (await client.outcome('Txn', { success: reads(128) })) as {
        code: number;
        error: string;
      };
      expect(rejected.code).to.equal(8);
      expect(rejected.error).to.include('read them separately');
    });
  }),
);
