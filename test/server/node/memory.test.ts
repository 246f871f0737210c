import { spawnSync } from 'node:child_process';
import { appendFileSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { NodeProcess } from '../../../lab/cluster/node-process.ts';
import { encodeRecord, parseEntry } from '../../../server/disk/record.ts';
import { freePort } from '../../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { full, long } from '../../shared/long.ts';

/** The node's heap size in megabytes. */
const HEAP_MEGABYTES = 80;
const VALUE = 'x'.repeat(400_000);

describe('the memory limit for the data of a node', () => {
  /** The memory limit in MiB that a process with these flags detects. */
  function heapLimitWith(...flags: string[]): number {
    const heap = new URL('../../../server/memory/heap.ts', import.meta.url);
    const script = `import(${JSON.stringify(heap)}).then(({ heapCapacity }) => console.log(heapCapacity() / 2 ** 20))`;
    const { status, stdout, stderr } = spawnSync(process.execPath, [...flags, '-e', script], {
      encoding: 'utf8',
    });
    expect(status, stderr).to.equal(0);
    return Number(stdout);
  }

  long.it('the limit equals --max-old-space-size, whatever the size of the young generation', () => {
    expect(heapLimitWith('--max-old-space-size=80')).to.equal(80);
    expect(heapLimitWith('--max-old-space-size=300', '--max-semi-space-size=32')).to.equal(300);
  });

  long.it('the limit equals --max-old-space-size also beside --max-heap-size', () => {
    expect(heapLimitWith('--max-heap-size=400', '--max-old-space-size=300')).to.equal(300);
    expect(heapLimitWith('--max-heap-size=400'), 'with --max-heap-size alone').to.be.within(300, 400);
  });

  it('the limit is not overestimated if the process cannot start a thread to measure it', () => {
    const permission = process.allowedNodeEnvironmentFlags.has('--permission')
      ? '--permission'
      : '--experimental-permission';
    const limit = heapLimitWith(permission, '--allow-fs-read=*', '--no-warnings', '--max-old-space-size=80');
    expect(limit).to.be.within(10, 80);
  });
});

long.describe('a node with little memory', function () {
  this.timeout(120_000);
  let data: string;
  let node: NodeProcess;
  let nodeFlags: string[];

  beforeEach(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    const address = `127.0.0.1:${await freePort()}`;
    const flags = ['--data', join(data, 'n1'), '--nodes', `n1=${address}`, '--election-timeout', '600000'];
    nodeFlags = [`--max-old-space-size=${HEAP_MEGABYTES}`];
    node = new NodeProcess({ id: 'n1', address }, { flags, nodeFlags });
    await node.start();
  });
  afterEach(async () => {
    if (node.pid !== undefined) await node.kill();
    rmSync(data, { recursive: true, force: true });
  });

  async function withConnection<T>(
    callback: (request: (request: object) => Promise<Reply>) => Promise<T>,
  ): Promise<T> {
    const client = await LineClient.connect(node.address);
    try {
      return await callback(async request => {
        // Garbage collection makes a node with a nearly full heap slow.
        client.send({ ...request, timeout: 50_000 });
        return JSON.parse(await client.readLine(60_000)) as Reply;
      });
    } finally {
      await client.close();
    }
  }

  /** Sends a request that must succeed, and repeats it while the node has not yet collected its garbage. */
  async function send(message: object): Promise<Reply> {
    let reply: Reply = { ok: false };
    await eventually('the node has space', async () => {
      reply = await withConnection(request => request(message));
      return reply.error?.code !== 'NO_SPACE';
    });
    expect(reply.ok, [JSON.stringify(reply.error), ...node.stderr].join('\n')).to.equal(true);
    return reply;
  }

  async function restart(): Promise<void> {
    await node.kill();
    await node.start();
  }

  const txnOf = (op: object, session: number) => ({ op: 'txn', then: [op], session, seq: 1 });

  full.it(
    'a node loads a snapshot larger than its heap, in which many sessions retain the same value',
    async () => {
      const get = { op: 'get', key: '/big' };
      await send({ op: 'set', key: '/big', value: VALUE });
      for (let count = 0; count < 300; count += 1) {
        const { session } = await send({ op: 'session' });
        await send(txnOf(get, session));
      }
      await send({ op: 'set', key: '/big', value: 'changed' });
      await send({ op: 'snapshot' });
      await restart();
      for (const session of [1, 300])
        expect((await send(txnOf(get, session))).results[0].value === VALUE).to.equal(true);
    },
  );

  full.it('read-only transactions are rejected before their retained results exhaust the heap', async () => {
    for (let batch = 0; batch < 80; batch += 1) {
      const then = Array.from({ length: 128 }, (_, index) => ({
        op: 'set',
        key: `/${batch}/${index}`,
        value: '',
      }));
      await send({ op: 'txn', then });
    }
    const range = { op: 'range', key: '/', to: '' };
    const sessions: number[] = [];
    while (sessions.length < 200) sessions.push((await send({ op: 'session' })).session);
    const code = await withConnection(async request => {
      for (const session of sessions) {
        const { error } = await request(txnOf(range, session));
        if (error !== undefined) return error.code;
      }
      return 'none';
    });
    expect(code).to.equal('NO_SPACE');
    await restart();
    expect((await send({ op: 'get', key: '/0/0' })).value).to.equal('');
  });

  /** Appends entries to the log of the stopped node, as a version that admitted them would have. */
  function appendToLog(term: number, commands: readonly object[]): void {
    const directory = join(data, 'n1', 'log');
    const segment = join(directory, readdirSync(directory).sort().at(-1) ?? '');
    let last = 0;
    for (const line of readFileSync(segment, 'utf8').split('\n'))
      last = Math.max(last, parseEntry(line)?.index ?? 0);
    appendFileSync(segment, commands.map(command => `${encodeRecord([++last, term, command])}\n`).join(''));
  }

  /** Expects the node to stop for lack of heap, and starts it with the heap that it asks for. */
  async function followAdvice(): Promise<void> {
    await node.start().catch(() => {});
    await eventually('the node has stopped', () => node.exit !== undefined, 100_000);
    expect(node.exit, node.stderr.join('\n')).to.include({ status: 1 });
    const [flag = ''] = /--max-old-space-size=\d+/.exec(node.stderr.join('\n')) ?? [];
    nodeFlags[0] = flag;
    await node.start();
  }

  full.it(
    'a node whose log or snapshot does not fit says how much heap it needs, and opens with that',
    async () => {
      for (let batch = 0; batch < 40; batch += 1) {
        const then = Array.from({ length: 128 }, (_, n) => ({ op: 'set', key: `/${batch}/${n}`, value: '' }));
        await send({ op: 'txn', then });
      }
      const sessions: number[] = [];
      while (sessions.length < 10) sessions.push((await send({ op: 'session' })).session);
      const { term } = await send({ op: 'status' });
      await node.kill();
      // Version 0.6.0 admitted any number of results beside a removal.
      const then = [
        { op: 'remove', key: '/job' },
        { op: 'list', limit: 5_000, values: true },
      ];
      const writesOf = (session: number) =>
        Array.from({ length: 10 }, (_, n) => ({ op: 'txn', then, session, seq: n + 1, at: 0 }));
      const values = Array.from({ length: 150 }, (_, n) => ({ op: 'set', key: `/z/${n}`, value: VALUE }));
      appendToLog(term, [
        ...values,
        ...sessions.flatMap(writesOf),
        { op: 'set', key: '/last', value: 'kept' },
      ]);
      await followAdvice();
      expect((await send({ op: 'get', key: '/last' })).value).to.equal('kept');

      await send({ op: 'snapshot' });
      await node.kill();
      nodeFlags[0] = `--max-old-space-size=${HEAP_MEGABYTES}`;
      await followAdvice();
      expect((await send({ op: 'get', key: '/last' })).value).to.equal('kept');
    },
  );

  it('a node opens a snapshot that only just fits, and a log that adds nothing to it', async () => {
    await node.kill();
    nodeFlags[0] = '--max-old-space-size=512';
    await node.start();
    const value = 'x'.repeat(1_000_000);
    for (let n = 0; n < 70; n += 1) await send({ op: 'set', key: `/${n}`, value });
    await send({ op: 'set', key: '/last', value: 'kept' });
    await send({ op: 'snapshot' });
    const { term } = await send({ op: 'status' });
    await node.kill();
    const then = Array.from({ length: 100 }, (_, n) => ({ op: 'set', key: `/small/${n}`, value: '' }));
    appendToLog(term, Array(100).fill({ op: 'txn', then }));
    nodeFlags[0] = `--max-old-space-size=${HEAP_MEGABYTES}`;
    await node.start();
    expect((await send({ op: 'get', key: '/last' })).value).to.equal('kept');
  });

  full.it('a nearly full node replays the longest log of small entries that it allows', async () => {
    await node.kill();
    nodeFlags[0] = '--max-old-space-size=512';
    await node.start();
    const value = 'x'.repeat(1_000_000);
    for (let n = 0; n < 104; n += 1) await send({ op: 'set', key: `/${n}`, value });
    await send({ op: 'snapshot' });
    const { term } = await send({ op: 'status' });
    await node.kill();
    const removalOf = (n: number) => ({ op: 'remove', key: `/absent/€${n}`.padEnd(180, 'x') });
    const removals = Array.from({ length: 65_000 }, (_, n) => removalOf(n));
    appendToLog(term, [...removals, { op: 'set', key: '/last', value: 'kept' }]);
    nodeFlags[0] = '--max-old-space-size=128';
    await node.start();
    expect((await send({ op: 'get', key: '/last' })).value).to.equal('kept');
  });

  it('a node replays a log that is larger than its heap', async () => {
    await send({ op: 'set', key: '/config', value: VALUE });
    const { term } = await send({ op: 'status' });
    await node.kill();
    // Version 0.3.0 counted such entries as 200 bytes each, and so took no snapshot between them.
    const command = { op: 'add', key: '/count', by: 1, if: [{ key: '/config', value: VALUE }] };
    appendToLog(term, Array(300).fill(command));
    await node.start();
    expect((await send({ op: 'get', key: '/count' })).value).to.equal('300');
  });
});
