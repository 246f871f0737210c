import { expect } from 'chai';
import { advance, simulated } from '../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import { EtcdClient } from './etcd/etcd-client.ts';
import { base64, JsonGateway } from './etcd/etcd-cluster.ts';
import { sendHttp } from './http/http-client.ts';

const LIST = { op: 'list', prefix: '/app/', values: true };
const VALUES = ['я'.repeat(3_000), `data:application/octet-stream;base64,${'/'.repeat(2_000)}`, '"\n'];

describe(
  'a reply that equal reads share',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1, etcd: ANY_PORT, http: ANY_PORT });

    before(async () => {
      const { lease } = await cluster.request('n1', { op: 'grant', ttl: 600 });
      for (const [n, value] of VALUES.entries())
        await cluster.request('n1', { op: 'set', key: `/app/${n}`, value, ...(n > 0 && { lease }) });
    });

    const heldBytes = async (): Promise<number> => (await cluster.status('n1')).memory.replies;

    /** The first read builds its own reply. The second one is kept, and the third gets that. */
    async function expectSharing(read: () => Promise<unknown>, isEncodingShared = true): Promise<void> {
      await advance(5_000);
      expect(await heldBytes()).to.equal(0);
      const unshared = await read();
      expect([await read(), await read()]).to.deep.equal([unshared, unshared]);
      expect(await heldBytes()).to.be.above(isEncodingShared ? 15_000 : 8_000);
    }

    it('is the same line as an unshared one', () => expectSharing(() => cluster.request('n1', LIST)));

    it('is the same over HTTP', () =>
      expectSharing(async () => (await sendHttp(cluster.httpAddress('n1'), '/keys/app/')).text));

    for (const fields of [{}, { limit: 2 }]) {
      it(`is the same for an etcd Range with ${JSON.stringify(fields)}`, () => {
        const client = new EtcdClient(cluster.etcdAddress('n1'));
        return expectSharing(() => client.call('Range', { key: '/app/', rangeEnd: '/app0', ...fields }));
      });
    }

    it("is the same through etcd's JSON gateway", () => {
      const request = { key: base64('/app/'), range_end: base64('/app0') };
      return expectSharing(() => new JsonGateway(cluster).call('kv/range', request), false);
    });

    it('has the current revision in its etcd header', async () => {
      const client = new EtcdClient(cluster.etcdAddress('n1'));
      const read = () => client.outcome('Range', { key: '/app/', rangeEnd: '/app0' });
      await read();
      const before = await read();
      const { rev } = await cluster.set('n1', '/other', '');
      expect(await read()).to.deep.equal({ ...before, revision: rev });
    });

    it('keeps its place in a pipeline, and has its own id', async () => {
      const client = await cluster.connect(cluster.address('n1'));
      const page = await client.request(LIST);
      client.send({ op: 'ping' }, LIST, { op: 'set', key: '/other', value: '' }, LIST, { op: 'ping' });
      const [pong, first, written, second, last] = await client.readReplies(5);
      const rev = Number(page.rev) + 1;
      expect([pong?.rev, first, written?.rev]).to.deep.equal([page.rev, page, rev]);
      expect([second, last?.rev]).to.deep.equal([{ ...page, rev }, rev]);
      expect(await client.request({ ...LIST, id: 'я' })).to.deep.equal({ ...page, rev, id: 'я' });
      await client.close();
    });
  }),
);
