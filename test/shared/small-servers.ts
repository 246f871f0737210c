import { rmSync } from 'node:fs';
import { expect } from 'chai';
import { connect } from '../../client/client.ts';
import { ServerCluster } from '../../lab/servers/server-cluster.ts';
import { freePorts } from '../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../tools/shared/line-client.ts';
import { eventually } from './cluster.ts';
import { runInProcess } from './program.ts';
import { makeScratchDirectory } from './scratch.ts';

/** Ports for nodes that join a cluster of stage 8. */
const SPARE_PORTS = 2;

/** A cluster of a stage's server.ts, as real processes on real time. */
export class SmallServers extends ServerCluster {
  /** What the nodes have printed. */
  readonly output: string[];
  readonly #data: string;

  private constructor(stage: number, size: number, ports: readonly number[]) {
    const output: string[] = [];
    const data = makeScratchDirectory();
    super({ stage, size, ports, data, onLine: (id, line) => output.push(`${id} ${line}`) });
    this.output = output;
    this.#data = data;
  }

  /** Returns a function that starts a cluster, which is stopped after the test. */
  static forEachTest(stage: number): (size: number) => Promise<SmallServers> {
    const clusters: SmallServers[] = [];
    afterEach(() => Promise.all(clusters.splice(0).map(cluster => cluster.close())));
    return async size => {
      const cluster = await SmallServers.create(stage, size);
      clusters.push(cluster);
      return cluster;
    };
  }

  static async create(stage: number, size: number): Promise<SmallServers> {
    const cluster = new SmallServers(stage, size, await freePorts(size + SPARE_PORTS));
    try {
      await Promise.all(cluster.founders.map(id => cluster.start(id)));
    } catch (error) {
      await cluster.close();
      throw new Error(cluster.output.join('\n'), { cause: error });
    }
    return cluster;
  }

  async close(): Promise<void> {
    await this.stop();
    rmSync(this.#data, { recursive: true, force: true });
  }

  request(id: string, request: object): Promise<Reply> {
    return LineClient.request(this.addressOf(id), request);
  }

  /** Repeats a request at these nodes until one of them accepts it. */
  async succeed(request: object, ids = this.founders): Promise<Reply> {
    let reply: Reply = { ok: false };
    const describe = () => `${JSON.stringify([request, reply])} succeeds\n${this.output.join('\n')}`;
    await eventually(describe, async () => {
      for (const id of ids) {
        reply = await this.request(id, request);
        if (reply.ok) return true;
      }
      return false;
    });
    return reply;
  }

  set(key: string, value: string, ids = this.founders): Promise<Reply> {
    return this.succeed({ op: 'set', key, value }, ids);
  }

  /** The value that a node has applied. */
  async localValue(id: string, key: string): Promise<string | null> {
    return (await this.request(id, { op: 'get', key, read: 'stale' })).value;
  }

  waitForValue(id: string, key: string, value: string | null): Promise<void> {
    return eventually(`${id} has applied ${key}`, async () => (await this.localValue(id, key)) === value);
  }

  async leader(ids = this.founders): Promise<string> {
    let leader: string | undefined;
    await eventually('a node leads', async () => {
      const statuses = await Promise.all(ids.map(id => this.request(id, { op: 'status' })));
      leader = statuses.find(({ role }) => role === 'leader')?.node;
      return leader;
    });
    return leader ?? '';
  }
}

/** Runs the operations of stage 0 through the client library and the CLI, which are given only this node's address. */
export async function expectToServeClients(cluster: SmallServers, id: string): Promise<void> {
  await cluster.set('/ready', 'yes');
  const address = cluster.addressOf(id);
  const client = await connect(address);
  try {
    const { mod } = await client.set('/app/db', 'pg');
    expect(await client.get('/app/db')).to.include({ value: 'pg', mod });
    const conflict = await client.set('/app/db', 'x', { if: { mod: mod + 1 } }).catch(error => error);
    expect(conflict).to.include({ code: 'CONFLICT' });
    expect(await client.request('list', { prefix: '/app/' })).to.deep.include({ keys: ['/app/db'] });
    expect(await client.remove('/app/db')).to.include({ removed: 1 });
  } finally {
    await client.close();
  }
  const run = async (...args: string[]) => {
    const { status, out, err } = await runInProcess([...args, '--address', address]);
    expect(status, `${args.join(' ')}: ${err}`).to.equal(0);
    return out;
  };
  await run('set', '/cli/a', '1');
  await cluster.waitForValue(id, '/cli/a', '1');
  expect(await run('get', '/cli/a')).to.equal('1\n');
  expect(await run('list', '/cli/')).to.include('/cli/a');
  expect(await run('status'))
    .to.include(`${id} at ${address}`)
    .and.not.include('undefined');
  await run('ping');
  await run('remove', '/cli/a');
}
