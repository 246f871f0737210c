import { expect } from 'chai';
import { parseAddress } from '../../../../src/wire/address.ts';
import { freeAddress } from '../../../../tools/shared/free-ports.ts';
import { backUpAndRestore, clientAs, logIn } from '../../../shared/features.ts';
import { GrpcClient } from '../../../shared/grpc-client.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { JsonGateway, ONE_NODE } from './etcd-cluster.ts';
import { simulatedEtcd3 } from './etcd3-client.ts';

/** As `latin1` strings, in byte order. The third is п. */
const KEYS = ['\0', '\xd0', '\xd0\xbf', '\xd0\xc0', '\xff\n'];
/** The same keys in the line protocol. */
const SPELLINGS = ['\0', '\udcd0', 'п', '\udcd0\udcc0', '\udcff\n'];

async function keysOf(client: EtcdClient): Promise<string[]> {
  const reply = await client.outcome('Range', { key: '\0', rangeEnd: '\0' });
  return (reply as { kvs: { key: string }[] }).kvs.map(({ key }) => key);
}

describe(
  'binary keys in etcd watches and locks',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);

    for (const [from, to, expected] of [
      ['\xd0', '\xd1', KEYS.slice(1, 4)],
      ['\xd0\xbf', '\xd0\xc1', KEYS.slice(2, 4)],
      ['\xd0\xc0', '\0', KEYS.slice(3)],
      ['\xff', '\0', KEYS.slice(4)],
    ] as const) {
      const [start, end] = [Buffer.from(from, 'latin1'), Buffer.from(to, 'latin1')];
      it(`a watch from ${start.toString('hex')} to ${end.toString('hex')} gets the keys between those bytes`, async () => {
        const watcher = await simulatedEtcd3(cluster.etcdAddress('n1'))
          .watch()
          .inRange({ start, end })
          .create();
        const response = new Promise<{ events: { kv: { key: Buffer } }[] }>(resolve =>
          watcher.once('data', resolve),
        );
        await cluster.request('n1', {
          op: 'txn',
          then: SPELLINGS.map(key => ({ op: 'set', key, value: '' })),
        });
        expect((await response).events.map(({ kv }) => kv.key.toString('latin1'))).to.deep.equal(expected);
        await watcher.cancel();
      });
    }

    it('a lock can have a binary name, also over JSON', async () => {
      const gateway = new JsonGateway(cluster);
      const { key } = await gateway.call('lock/lock', { name: btoa('\xfe') });
      expect(atob(key)).to.match(/^\xfe\/[\da-f]+$/);
      await gateway.call('lock/unlock', { key });
      expect((await cluster.request('n1', { op: 'list', prefix: '\udcfe' })).keys).to.deep.equal([]);
    });
  }),
);

describe(
  'binary keys with other features',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    let client: EtcdClient;

    async function start(): Promise<void> {
      await cluster.close();
      await cluster.bootstrap(ONE_NODE);
      client = new EtcdClient(cluster.etcdAddress('n1'));
    }

    async function startWithKeys(): Promise<void> {
      await start();
      for (const key of KEYS) await client.outcome('Put', { key, value: key });
    }

    const list = async () => (await cluster.client().request('list', {})).keys;

    long.it('they survive a restart, a backup, and an export', async () => {
      await startWithKeys();
      await cluster.node('n1').restart();
      expect(await list()).to.deep.equal(SPELLINGS);
      await backUpAndRestore(cluster);
      expect(await list()).to.deep.equal(SPELLINGS);
      const { out } = await cluster.run('export');
      await start();
      const exported = cluster.write('keys.ndjson', out);
      expect(await cluster.run('import', exported)).to.include({ status: 0 });
      expect(await keysOf(client)).to.deep.equal(KEYS);
    });

    slow.it(
      'import reads them from etcd, export --base64 prints their bytes, and export --to rejects them',
      async () => {
        await start();
        const kvs = [{ key: btoa('/\xff'), value: btoa('v') }];
        const response = cluster.write(
          'etcd.json',
          JSON.stringify({ header: { revision: 2 }, kvs, count: 1 }),
        );
        expect(await cluster.run('import', response)).to.include({ status: 0 });
        const { out, err } = await cluster.run('export', '--base64');
        expect(JSON.parse(out)).to.deep.equal({
          key: '/\udcff',
          base64: btoa('v'),
          keyBase64: btoa('/\xff'),
        });
        expect(err).to.include('keyBase64');
        expect((await cluster.run('list', '/')).out).to.equal('"/\\udcff"\n');
        const toFiles = await cluster.run('export', '--to', cluster.path('files'));
        expect(toFiles.err).to.include('"/\\udcff" cannot be a file');
      },
    );

    long.it('a permission covers the keys that start with its bytes, and no others', async () => {
      await startWithKeys();
      await logIn(cluster, { read: ['\udcd0'], write: ['п'] });
      const app = clientAs(cluster, 'app');
      const codeOf = (op: 'get' | 'remove', fields: Record<string, string>) =>
        app.request(op, fields).then(
          () => 'ok',
          ({ code }) => code,
        );
      expect(await codeOf('get', { key: 'Ж' })).to.equal('ok');
      expect(await codeOf('get', { key: 'р' })).to.equal('DENIED');
      expect(await codeOf('remove', { key: 'п', to: 'р' }), 'which includes D0 C0').to.equal('DENIED');
      expect(await codeOf('remove', { key: 'п', to: '\udcd0\udcc0' })).to.equal('ok');
    });
  }),
);

long.describe('binary keys with grpc-js', function () {
  this.timeout(60_000);
  const cluster = TestCluster.forEachTest();

  it('the native gRPC API fails instead of replacing their bytes', async () => {
    const address = await freeAddress();
    await cluster.bootstrap({ nodes: 1, grpcListen: parseAddress(address) });
    await cluster.set('n1', '\udcff', 'x');
    const grpc = new GrpcClient(address);
    try {
      const { error } = (await grpc.call('List', {})).reply;
      expect(error).to.include({ code: 'BAD_ENCODING' });
      expect(error?.message).to.include('\\udcff is not UTF-8');
    } finally {
      grpc.close();
    }
  });

  it('followers forward them, and their replies, unchanged over the gRPC transport', async () => {
    const ids = ['n1', 'n2'];
    for (const id of ids) await cluster.start(id, { transport: 'grpc' });
    await cluster.initialise(...ids);
    for (const id of ids) {
      await cluster.set(id, '\udcff', id);
      const { entries } = await cluster.request(id, { op: 'remove', prefix: '', prev: true });
      expect((entries as object[])[0]).to.include({ key: '\udcff', value: id });
    }
    await cluster.waitForEqualState(...ids);
  });
});
