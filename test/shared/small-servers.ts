import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import { expect } from 'chai';
import { connect } from '../../client/client.ts';
import { serverOf } from '../../lab/servers/programs.ts';
import { freePorts } from '../../tools/shared/free-ports.ts';
import { LineClient, type Reply } from '../../tools/shared/line-client.ts';
import { eventually } from './cluster.ts';
import { runInProcess } from './program.ts';
import { makeScratchDirectory } from './scratch.ts';
import { DurableCopy } from './small-server/durable-copy.ts';
import { ScriptedPeer } from './small-server/scripted-peer.ts';

/** Ports for nodes that join a cluster of stage 8. */
const SPARE_PORTS = 2;
const PRELOAD = pathToFileURL(join(serverOf(0), '../../../test/shared/small-server/preload.ts')).href;

interface Options {
  /** The nodes to start; by default all founders. */
  readonly running?: readonly string[];
  /** The nodes get no ticks, so they send no heartbeats and never time out. */
  readonly isClockStopped?: boolean;
  /** The path of a server to run in place of the stage's own. */
  readonly server?: string;
}

/** A cluster of a stage's server.ts, as real processes on real time. No node is told of a node that joins later. */
export class SmallServers {
  readonly founders: readonly string[];
  /** What the nodes have printed, and a line for each that has exited by itself. */
  readonly output: string[] = [];
  readonly #stage: number;
  readonly #ports: readonly number[];
  readonly #options: Options;
  readonly #data = makeScratchDirectory();
  readonly #processes = new Map<ChildProcess, string>();
  readonly #scriptedPeers: ScriptedPeer[] = [];

  private constructor(stage: number, size: number, ports: readonly number[], options: Options) {
    this.founders = Array.from({ length: size }, (_, offset) => `n${offset + 1}`);
    this.#stage = stage;
    this.#ports = ports;
    this.#options = options;
  }

  /** Returns a function that starts a cluster, which is stopped after the test. */
  static forEachTest(stage: number): (size: number, options?: Options) => Promise<SmallServers> {
    const clusters: SmallServers[] = [];
    afterEach(() => Promise.all(clusters.splice(0).map(cluster => cluster.close())));
    return async (size, options) => {
      const cluster = await SmallServers.create(stage, size, options);
      clusters.push(cluster);
      return cluster;
    };
  }

  static async create(stage: number, size: number, options: Options = {}): Promise<SmallServers> {
    const cluster = new SmallServers(stage, size, await freePorts(size + SPARE_PORTS), options);
    try {
      await Promise.all((options.running ?? cluster.founders).map(id => cluster.start(id)));
    } catch (error) {
      await cluster.close();
      throw error;
    }
    return cluster;
  }

  async close(): Promise<void> {
    await Promise.all([...this.#processes.values()].map(id => this.kill(id)));
    await Promise.all(this.#scriptedPeers.map(peer => peer.close()));
    rmSync(this.#data, { recursive: true, force: true });
  }

  addressOf(id: string): string {
    return `127.0.0.1:${this.#ports[Number(id.slice(1)) - 1]}`;
  }

  dataOf(id: string): string {
    return join(this.#data, id);
  }

  /** Resolves once the node listens. If it exits instead, the error has its status and all that it printed. */
  start(id: string, stage = this.#stage): Promise<void> {
    const nodes = [...new Set([...this.founders, id])].map(node => `${node}=${this.addressOf(node)}`).join();
    const flags = ['--id', id, '--nodes', nodes, '--voters', this.founders.join(), '--data', this.dataOf(id)];
    const { server = serverOf(stage) } = this.#options;
    const child = spawn(process.execPath, ['--import', PRELOAD, server, ...flags], {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { ...process.env, SMALL_SERVER_CLOCK: this.#options.isClockStopped ? 'stopped' : 'running' },
    });
    this.#processes.set(child, id);
    const lines: string[] = [];
    return new Promise((resolve, reject) => {
      for (const input of [child.stdout, child.stderr]) {
        createInterface({ input }).on('line', line => {
          lines.push(line);
          this.output.push(`${id} ${line}`);
          if (line.startsWith('listening on ')) resolve();
        });
      }
      child.on('error', reject).on('close', status => {
        this.#processes.delete(child);
        if (status !== null) this.output.push(`${id} exited with status ${status}`);
        reject(new Error(`${id} exited with status ${status}: ${lines.join('\n')}`));
      });
    });
  }

  /** A peer that the test plays itself. */
  script(id: string): ScriptedPeer {
    const peer = new ScriptedPeer(id);
    this.#scriptedPeers.push(peer);
    return peer;
  }

  async kill(id: string): Promise<void> {
    await Promise.all(this.#signal(id, 'SIGKILL').map(child => once(child, 'close')));
  }

  pause(id: string): void {
    this.#signal(id, 'SIGSTOP');
  }

  resume(id: string): void {
    this.#signal(id, 'SIGCONT');
  }

  /** Gives one tick to a node whose clock is stopped. */
  tick(id: string): Promise<void> {
    const { length } = this.output;
    this.#signal(id, 'SIGUSR2');
    return eventually(`${id} has ticked`, () => this.output.includes(`${id} has ticked`, length));
  }

  #signal(id: string, signal: NodeJS.Signals): ChildProcess[] {
    const children = [...this.#processes.keys()].filter(child => this.#processes.get(child) === id);
    for (const child of children) child.kill(signal);
    return children;
  }

  /** Kills a node, and discards what it has written without an fsync. */
  async cutPower(id: string): Promise<void> {
    await this.kill(id);
    new DurableCopy(this.dataOf(id)).restore();
  }

  /** The node dies when it starts its next fsync. */
  cutPowerAtNextSync(id: string): void {
    new DurableCopy(this.dataOf(id)).failAtNextSync();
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

  /** Repeats a write until every node has it. */
  setEverywhere(key: string, value: string): Promise<void> {
    return eventually(`every node has ${key}`, async () => {
      await this.set(key, value);
      const values = await Promise.all(this.founders.map(id => this.localValue(id, key)));
      return values.every(other => other === value);
    });
  }

  /** Sends writes over one connection, only to fill the log. Some may fail. */
  async setMany(id: string, count: number): Promise<void> {
    const client = await LineClient.connect(this.addressOf(id));
    for (let number = 0; number < count; number += 1)
      client.send({ op: 'set', key: '/filler', value: `${number}` });
    await client.readReplies(count);
    await client.close();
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
    expect(await client.get('/app/db'), 'the reply to get').to.include({ value: 'pg', mod });
    const conflict = await client.set('/app/db', 'x', { if: { mod: mod + 1 } }).catch(error => error);
    expect(conflict, 'the error of a stale write').to.include({ code: 'CONFLICT' });
    expect(await client.request('list', { prefix: '/app/' }), 'the reply to list').to.deep.include({
      keys: ['/app/db'],
    });
    expect(await client.remove('/app/db'), 'the reply to remove').to.include({ removed: 1 });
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
  expect(await run('get', '/cli/a'), 'the result of raftline get').to.equal('1\n');
  expect(await run('list', '/cli/'), 'the result of raftline list').to.include('/cli/a');
  expect(await run('status'), 'the result of raftline status')
    .to.include(`${id} at ${address}`)
    .and.not.include('undefined');
  expect(await run('hello'), 'the result of raftline hello').not.to.include('undefined');
  await run('ping');
  await run('remove', '/cli/a');
}
