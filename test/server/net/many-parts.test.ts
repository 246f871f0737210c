import { once } from 'node:events';
import { expect } from 'chai';
import { methodOf } from '../../shared/grpc-client.ts';
import { full } from '../../shared/long.ts';
import { framed, openCall, type PortName, replySize, SmallHeapNode } from '../../shared/small-heap-node.ts';
import { methodOf as etcdMethodOf } from '../api/etcd/etcd-client.ts';

const TIMEOUT_MS = 120_000;

/** Each test sends more parts than the node may hold decoded, in fewer bytes than it may receive. */
full.describe('concurrent requests with very many parts', function () {
  this.timeout(2 * TIMEOUT_MS);
  let node: SmallHeapNode;

  before(async () => {
    node = await SmallHeapNode.start();
  });
  afterEach(() => node.closeConnections());
  after(() => node.stop());

  const removal = { op: 'remove', key: 'k', if: Array(128).fill({ mod: 0 }) };
  const txn = { op: 'txn', timeout: TIMEOUT_MS, then: Array(128).fill(removal) };
  const etcdTxnWith = (key: unknown, count: number) => ({
    success: [
      { requestDeleteRange: { key } },
      ...Array(32).fill({
        requestTxn: { success: Array(count).fill({ requestTxn: { compare: Array(64).fill({ key }) } }) },
      }),
    ],
  });

  async function expectAllServed(port: PortName, path: string, message: Buffer, count: number) {
    const session = node.http2(port);
    await once(session, 'remoteSettings');
    const call = () => replySize(openCall(session, path).end(framed(message)));
    expect(await Promise.all(Array.from({ length: count }, call))).not.to.include(-1);
  }

  it('are served as lines in their order, also if the client has ended its side', async () => {
    const send = async () => {
      const client = await node.lines();
      client.send(txn, { op: 'set', key: '/between', value: '' }, txn);
      client.socket.end();
      return client.readReplies(3, TIMEOUT_MS);
    };
    for (const replies of await Promise.all(Array.from({ length: 24 }, send)))
      expect(replies.map(({ ok, results }) => [ok, results?.length])).to.eql([
        [true, 128],
        [true, undefined],
        [true, 128],
      ]);
  });

  it('are served over gRPC', async () => {
    const { path, requestSerialize } = methodOf('Txn').definition;
    const remove = { key: 'k', if: removal.if };
    const message = requestSerialize({ timeout: TIMEOUT_MS, then: Array(128).fill({ remove }) });
    await expectAllServed('grpc', path, message, 32);
  });

  it('do not abort the node if tens of thousands of gRPC calls arrive at once', async () => {
    const { path, requestSerialize } = methodOf('Remove').definition;
    const message = framed(requestSerialize({ key: 'k', if: removal.if }));
    const sessions = Array.from({ length: 120 }, () => node.http2('grpc'));
    await Promise.all(sessions.map(session => once(session, 'remoteSettings')));
    await Promise.all(
      sessions.flatMap(session =>
        Array.from({ length: 250 }, () => replySize(openCall(session, path).end(message))),
      ),
    );
    expect(await (await node.lines()).request({ op: 'ping' }, TIMEOUT_MS)).to.include({ ok: true });
  });

  it('are served on the etcd port', async () => {
    const { path, requestSerialize } = etcdMethodOf('Txn');
    await expectAllServed('etcd', path, requestSerialize(etcdTxnWith(Buffer.from('k'), 30)), 16);
  });

  it('are served by the JSON gateway', async () => {
    const body = JSON.stringify(etcdTxnWith(btoa('k'), 15));
    const call = async () => {
      const response = await fetch(`http://${node.address('etcd')}/v3/kv/txn`, { method: 'POST', body });
      return response.json();
    };
    for (const reply of await Promise.all(Array.from({ length: 8 }, call)))
      expect(reply).to.include({ succeeded: true });
  });

  it('open watches on the etcd port that repeat a filter a million times', async () => {
    const { path, requestSerialize, responseDeserialize } = etcdMethodOf('Watch');
    const createRequest = { key: Buffer.from('k'), filters: Array(1_000_000).fill(0) };
    const message = framed(requestSerialize({ createRequest }));
    const session = node.http2('etcd');
    for (let count = 0; count < 40; count += 1) {
      const call = openCall(session, path);
      call.write(message);
      const [reply] = await once(call, 'data');
      expect(responseDeserialize(reply.subarray(5))).to.include({ created: true, canceled: false });
    }
  });

  it('open gRPC watches whose metadata has 10,000 values', async () => {
    const { path, requestSerialize } = methodOf('Watch').definition;
    const metadata = { 'ids-bin': Array(10_000).fill('AQ').join(',') };
    const message = framed(requestSerialize({ key: 'k' }));
    for (let count = 0; count < 350; count += 1)
      await once(openCall(node.http2('grpc'), path, metadata).end(message), 'data');
    expect(await node.metric('raftline_watches')).to.be.at.least(350);
  });

  // This test leaves the store full, so it is the last.
  it('renew 1,000 leases each on a full node', async () => {
    const client = await node.lines();
    const { lease } = await client.request({ op: 'grant', ttl: 600 });
    const value = 'x'.repeat(1_000_000);
    for (let count = 0; (await client.request({ op: 'set', key: `/${count}`, value })).ok;) count += 1;
    const renewal = { op: 'renew', timeout: TIMEOUT_MS, leases: Array(1_000).fill(lease) };
    const countFailures = async () => {
      const renewer = await node.lines();
      renewer.send(...Array.from({ length: 600 }, (_, id) => ({ id: `${id}[{`, ...renewal })));
      return (await renewer.readReplies(600, TIMEOUT_MS)).filter(({ ok }) => !ok).length;
    };
    expect(await Promise.all(Array.from({ length: 20 }, countFailures))).to.eql(Array(20).fill(0));
  });
});
