import { expect } from 'chai';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { withThresholds } from '../../../shared/thresholds.ts';
import { type Any, EtcdClient } from './etcd-client.ts';
import { ONE_NODE, WITH_ETCD } from './etcd-cluster.ts';
import { prefixRange, WatchStream } from './watch-stream.ts';

const OUTLINE = '/app/.raftline-outline';
const STORED = [OUTLINE, '/app/a', '/app/db/.raftline-outline', '/app/db/host', '/app/z/.raftline-outline'];
const LISTED = ['/app/a', '/app/db/host'];
const APP = prefixRange('/app/');

describe(
  'outlines in the etcd API',
  simulated(() => {
    withThresholds({ largeRevisionEvents: STORED.length });
    const cluster = TestCluster.forEachTest(ONE_NODE);
    let client: EtcdClient;
    let rev: number;

    async function put(keys: readonly string[], value = '{}'): Promise<number> {
      const success = keys.map(key => ({ requestPut: { key, value } }));
      return ((await client.outcome('Txn', { success })) as Any).revision;
    }

    beforeEach(async () => {
      client = new EtcdClient(cluster.etcdAddress('n1'));
      rev = await put(STORED);
    });

    const pageOf = ({ kvs = [], count = 0, more = false }: Any) => ({
      keys: kvs.map(({ key }: Any) => key),
      count,
      more,
    });
    const range = async (request: object) => pageOf(await client.outcome('Range', request));

    it('count for neither the pages of a prefix nor its number of keys', async () => {
      expect({
        first: await range({ ...APP, limit: 1 }),
        last: await range({ ...APP, key: '/app/a\0', limit: 1 }),
        sorted: await range({ ...APP, limit: 1, sortTarget: 3, sortOrder: 2 }).then(({ count, more }) => ({
          count,
          more,
        })),
        count: await range({ ...APP, countOnly: true }),
      }).to.deep.equal({
        first: { keys: ['/app/a'], count: 2, more: true },
        last: { keys: ['/app/db/host'], count: 1, more: false },
        sorted: { count: 2, more: true },
        count: { keys: [], count: 2, more: false },
      });
    });

    it('are removed with their prefix, and are left out of its past too', async () => {
      expect(await client.outcome('DeleteRange', APP)).to.include({ deleted: LISTED.length });
      expect((await range({ key: '\0', rangeEnd: '\0' })).keys).to.deep.equal([]);
      await put(['/app/new/.raftline-outline']);
      expect({
        past: await range({ ...APP, revision: rev, limit: 1 }),
        present: await range({ ...APP, countOnly: true }),
      }).to.deep.equal({
        past: { keys: ['/app/a'], count: 2, more: true },
        present: { keys: [], count: 0, more: false },
      });
    });

    it('are left out of the count after a restart from a snapshot', async () => {
      await cluster.request('n1', { op: 'snapshot' });
      await cluster.stop('n1');
      await cluster.start('n1', WITH_ETCD);
      await cluster.leader();
      client = new EtcdClient(cluster.etcdAddress('n1'));
      expect(await range({ ...APP, countOnly: true })).to.include({ count: 2 });
    });

    it('are on every page of the whole store, and are read by their own key', async () => {
      expect({
        first: (await range({ key: '\0', rangeEnd: '\0', limit: 2 })).keys,
        rest: (await range({ key: '/app/a\0', rangeEnd: '\0' })).keys,
        own: (await range({ key: OUTLINE, keysOnly: true })).keys,
        ownPrefix: (await range(prefixRange(OUTLINE))).keys,
        fromOwn: (await range({ ...APP, key: OUTLINE })).keys,
      }).to.deep.equal({
        first: STORED.slice(0, 2),
        rest: STORED.slice(2),
        own: [OUTLINE],
        ownPrefix: [OUTLINE],
        fromOwn: LISTED,
      });
    });

    describe('in a Txn that writes', () => {
      const WRITE = { requestPut: { key: 'other' } };
      const COUNT = { requestRange: { ...APP, countOnly: true } };
      const FIRST = { requestRange: { ...APP, limit: 1 } };
      const responsesTo = async (...success: object[]): Promise<Any[]> =>
        ((await client.outcome('Txn', { success })) as Any).responses;
      const pagesIn = (responses: Any[]) =>
        responses.flatMap(({ responseRange }) => (responseRange ? [pageOf(responseRange)] : []));

      it('each Range has the reply that it has on its own', async () => {
        await put(['/app/db/host']);
        const ranges = [
          APP,
          ...[1, 2, 3, Number.MAX_SAFE_INTEGER].map(limit => ({ ...APP, limit })),
          { ...APP, key: '/app/a\0', limit: 1 },
          { ...APP, limit: 1, sortOrder: 2 },
          { ...APP, limit: 1, sortTarget: 3, keysOnly: true },
          { ...APP, limit: 1, maxModRevision: rev },
          { ...APP, countOnly: true },
          { ...APP, limit: 1, revision: -1 },
          { ...prefixRange('/app/z/'), limit: 1 },
          { key: '/app/', rangeEnd: '\0', limit: 1, maxCreateRevision: rev },
          { key: OUTLINE },
        ];
        await put(['other']);
        for (const reads of [ranges, [...ranges, { ...APP, limit: 1, revision: rev }]]) {
          const expected = await Promise.all(reads.map(range));
          const success = reads.map(requestRange => ({ requestRange }));
          expect(pagesIn(await responsesTo(...success, WRITE))).to.deep.equal(expected);
          expect(pagesIn(await responsesTo(...success)), 'without a write').to.deep.equal(expected);
          const [nested] = await responsesTo({ requestTxn: { success } }, WRITE);
          expect(pagesIn(nested.responseTxn.responses), 'nested').to.deep.equal(expected);
        }
      });

      it('a Range leaves out those that earlier operations have added', async () => {
        const puts = ['/app/.a/.raftline-outline', '/app/.b/.raftline-outline', OUTLINE].map(key => ({
          requestPut: { key },
        }));
        const request = { requestRange: { ...prefixRange('/app/'), rangeEnd: '/app/b', limit: 1 } };
        expect(pagesIn(await responsesTo(...puts, request, COUNT))).to.deep.equal([
          { keys: ['/app/a'], count: 1, more: false },
          { keys: [], count: 2, more: false },
        ]);
      });

      for (const [deleted, requestDeleteRange, count] of [
        ['a prefix', prefixRange('/app/db/'), 1],
        ['an outline', { key: OUTLINE }, 2],
        ['all later keys', { key: '/app/b', rangeEnd: '\0' }, 1],
      ] as const)
        it(`a Range does not subtract those that went with the deletion of ${deleted}`, async () => {
          const pages = pagesIn(await responsesTo(FIRST, { requestDeleteRange }, COUNT));
          expect(pages.map(page => page.count)).to.deep.equal([2, count]);
          expect(await range(COUNT.requestRange), 'the store afterwards').to.include({ count });
        });

      it('a DeleteRange leaves them out of its count and its previous keys', async () => {
        const responses = await responsesTo(
          { requestDeleteRange: { ...prefixRange('/app/db/'), prevKv: true } },
          { requestDeleteRange: { key: OUTLINE } },
          { requestDeleteRange: APP },
        );
        const deletions = responses.map(({ responseDeleteRange: { deleted, prevKvs = [] } }) => ({
          deleted,
          keys: prevKvs.map(({ key }: Any) => key),
        }));
        expect(deletions).to.deep.equal([
          { deleted: 1, keys: ['/app/db/host'] },
          { deleted: 1, keys: [] },
          { deleted: 1, keys: [] },
        ]);
      });

      it('a comparison over a range sees them', async () => {
        const compare = [{ ...prefixRange('/app/z/'), target: 0, result: 1, version: 0 }];
        expect(await client.outcome('Txn', { compare, success: [WRITE] })).to.include({ succeeded: true });
      });
    });

    it('stay in the line protocol, which neither shares replies with a Range nor takes its filter', async () => {
      await put(['/app/a'], 'x'.repeat(100_000));
      const request = { op: 'range', key: '/app/', to: '/app0' };
      for (let round = 0; round < 3; round += 1) {
        expect(await range(APP)).to.include({ count: 2 });
        expect(await cluster.request('n1', request)).to.include({ count: STORED.length });
      }
      expect((await cluster.request('n1', { ...request, hidesOutlines: true })).error).to.include({
        code: 'BAD_REQUEST',
      });
    });

    for (const [size, keys] of [
      ['small', STORED],
      ['large', [...STORED, '/app/z/b/.raftline-outline']],
    ] as const)
      it(`are left out of a ${size} revision for a watch of a prefix, but not for that of the store`, async () => {
        const streams = await Promise.all(
          [APP, { key: '\0', rangeEnd: '\xff' }, { key: '\0', rangeEnd: '\0' }].map(async request => {
            const stream = new WatchStream(cluster.etcdAddress('n1'));
            stream.create(request);
            await stream.next();
            return stream;
          }),
        );
        await put(keys);
        const seen: string[][] = [];
        for (const stream of streams) {
          seen.push((await stream.next()).events.map(({ kv }: Any) => kv.key));
          stream.close();
        }
        expect(seen).to.deep.equal([LISTED, LISTED, keys]);
      });
  }),
);
