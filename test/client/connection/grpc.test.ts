import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { ClientError, connect } from '../../../client/client.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { type RunResult, raftline } from '../../shared/program.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

/** On a busy machine, loading the gRPC library can outlast the default timeout. */
const LONG_TIMEOUT = ['--timeout', '60s'];

describe('the client over gRPC', () => {
  allowWarnings();
  const cluster = new TestCluster();
  let address: string;

  before(async () => {
    // Avoid port 0: an ephemeral port could be in use by the time the node restarts.
    const grpcAddress = await freeAddress();
    await cluster.bootstrap({ nodes: 1, grpcListen: parseAddress(grpcAddress) });
    address = `grpc://${grpcAddress}`;
  });
  after(() => cluster.close());

  const run = (...args: string[]): Promise<RunResult> =>
    raftline([...args, '--address', address, ...LONG_TIMEOUT]);

  slow.it('a timeout may exceed the Node.js timer limit', async () => {
    const client = connect(address, { timeout: 60_000 });
    try {
      expect((await client.get('/none', { timeout: 9_000_000_000 })).value).to.equal(null);
    } finally {
      await client.close();
    }
  });

  long.it('commands use gRPC when the address begins with grpc://', async () => {
    expect((await run('set', '/app/db', 'pg')).out).to.match(/^\/app\/db is set, mod \d+\n$/);
    expect(await run('get', '/app/db')).to.deep.equal({ status: 0, out: 'pg\n', err: '' });
    expect((await run('list', '/app/', '--values')).out).to.equal('/app/db\tpg\n');
    expect(await run('get', '/none')).to.deep.equal({
      status: 1,
      out: '',
      err: `raftline: get /none at ${address}: there is no such key\n`,
    });
    const { status, err } = await run('set', '/app/db', 'x', '--if-mod', '99');
    expect(status).to.equal(1);
    expect(err).to.contain('condition failed');
    expect((await run('status')).out).to.contain('n1');
    expect(JSON.parse((await run('get', '/app/db', '--json')).out)).to.include({ ok: true, value: 'pg' });
  });

  long.it('a watch resumes without a gap when its node has restarted', async () => {
    const client = connect(address, { timeout: 60_000 });
    const updates: unknown[] = [];
    const watchLoop = (async () => {
      for await (const update of client.watch('/w/', { initial: true })) {
        updates.push(update);
        if (updates.length === 3) return;
      }
    })();
    try {
      await eventually('the watch has started', () => updates.length === 1);
      await client.set('/w/a', 'first');
      await eventually('the watch receives the write', () => updates.length === 2);
      await cluster.node('n1').restart();
      await client.set('/w/a', 'second');
      await watchLoop;
      expect(JSON.stringify(updates[1])).to.contain('first');
      expect(JSON.stringify(updates[2])).to.contain('second');
    } finally {
      await client.close();
    }
  });

  long.it('raftline backup works over gRPC', async () => {
    const client = connect(address, { timeout: 60_000 });
    const file = join(cluster.temporaryDirectory, 'backup.ndjson');
    await client.set('/kept', 'é'.repeat(50_000));
    // Read the hash first: a backup records its timestamp in the log, which changes the hash.
    const { hash } = (await client.request('hash')) as unknown as { hash: string };
    const { status, out, err } = await run('backup', file);
    expect(status, err).to.equal(0);
    expect(out).to.contain(hash);
    expect(readFileSync(file, 'utf8')).to.contain('/kept');
    await client.close();
  });

  long.it('a command fails at once when no node listens at the gRPC address', async () => {
    const { status, err } = await raftline(['get', '/a', '--address', 'grpc://127.0.0.1:1', ...LONG_TIMEOUT]);
    expect(status).to.equal(3);
    expect(err).to.contain('127.0.0.1:1 refused the connection (ECONNREFUSED)');
  });

  long.it(
    'connecting with the wrong transport fails with an error that shows the correct address',
    async () => {
      const lines = `grpc://${cluster.address('n1')}`;
      const grpc = address.replace('grpc://', '');
      for (const [args, message] of [
        [['get', '/a', '--address', lines], 'omit grpc://'],
        [['backup', join(cluster.temporaryDirectory, 'none'), '--address', lines], 'omit grpc://'],
        [['get', '/a', '--address', grpc], 'put grpc:// before its address'],
        [
          ['backup', join(cluster.temporaryDirectory, 'none'), '--address', grpc],
          'put grpc:// before its address',
        ],
      ] as const) {
        const { status, err } = await raftline([...args, ...LONG_TIMEOUT]);
        expect(status, args.join(' ')).to.equal(3);
        expect(err).to.contain(message);
      }
    },
  );

  it('the addresses of one client must all use the same transport', async () => {
    expect(() => connect(['grpc://127.0.0.1:1', '127.0.0.1:2'])).to.throw(/either all addresses begin/);
    expect(() => connect('grpc://localhost')).to.throw(/has no port/);
  });

  long.it('a client can have many pending calls, and rejects new ones after it is closed', async () => {
    const client = connect(address, { timeout: 60_000 });
    const writes = Array.from({ length: 50 }, (_, n) => client.set(`/many/${n}`, `${n}`));
    await Promise.all(writes);
    const found: string[] = [];
    for await (const key of client.list('/many/')) found.push(key);
    expect(found).to.have.length(50);
    await client.close();
    const after = await client.get('/a').catch(error => error);
    expect(after).to.be.instanceOf(ClientError);
    expect(after.code).to.equal('SHUTTING_DOWN');
  });

  long.it('the gRPC library is loaded only for grpc:// addresses', async () => {
    const script = `import { createRequire } from 'node:module';
      import { connect } from ${JSON.stringify(new URL('../../../client/client.ts', import.meta.url).href)};
      const client = connect(process.argv[1], { timeout: 60_000 });
      await client.ping();
      await client.close();
      const loaded = Object.keys(createRequire(process.cwd() + '/x.js').cache);
      console.log(loaded.some(path => path.includes('grpc-js')));`;
    for (const [target, isLoaded] of [
      [cluster.address('n1'), 'false\n'],
      [address, 'true\n'],
    ] as const) {
      const args = ['--input-type=module', '--eval', script, target];
      expect((await promisify(execFile)(process.execPath, args)).stdout).to.equal(isLoaded);
    }
  });
});
