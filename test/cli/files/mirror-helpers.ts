import { join } from 'node:path';
import { expect } from 'chai';
import { MirrorConfigError, type MirrorPosition } from '../../../cli/files/mirror-position.ts';
import { Mirror, type MirrorEvents } from '../../../cli/files/mirroring.ts';
import { PrefixMapping } from '../../../cli/files/prefix-mapping.ts';
import { type Client, type ClientOptions, connect, type TxnOp } from '../../../client/client.ts';
import type { NodeOptions } from '../../../src/node/options.ts';
import { PACKAGE } from '../../../src/wire/version.ts';
import { eventually } from '../../shared/cluster.ts';
import { runInProcess } from '../../shared/program.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const TIMEOUT_MS = 60_000;

/** One end of a mirror. */
export interface Endpoint {
  readonly address: string;
  readonly login?: ClientOptions;
}

export interface RunningMirrorOptions {
  readonly from?: string;
  readonly to?: string;
  readonly overwrites?: boolean;
}

/** A mirror that runs in this process. */
export class RunningMirror {
  readonly mirror: Mirror;
  readonly source: Client;
  readonly events: string[] = [];
  readonly finished: Promise<void>;
  readonly #stop = new AbortController();
  readonly #clients: readonly Client[];

  constructor(
    source: Endpoint,
    target: Endpoint,
    { from = '/app/', to = from, overwrites = false }: RunningMirrorOptions = {},
  ) {
    const open = ({ address, login }: Endpoint) =>
      connect(address, { user: '', failFast: true, timeout: TIMEOUT_MS, ...login });
    const clients = { source: open(source), target: open(target) };
    this.source = clients.source;
    this.#clients = Object.values(clients);
    const events: MirrorEvents = {
      onWaiting: () => this.events.push('waiting'),
      onResumed: () => this.events.push('resumed'),
      onResynced: ({ written, removed }) => this.events.push(`${written} written, ${removed} removed`),
      onRetry: () => this.events.push('retrying'),
    };
    this.mirror = new Mirror({ ...clients, mapping: new PrefixMapping(from, to), overwrites, events });
    this.finished = this.mirror.run(this.#stop.signal);
    this.finished.catch(() => {});
  }

  /** Waits until the target has caught up with source revision `rev`. Rejects if the mirror fails first. */
  async reach(rev: number): Promise<void> {
    let isFinished = false;
    const hasReached = eventually(
      () => `the mirror reaches revision ${rev}; its events are ${this.events.join('; ')}`,
      () => isFinished || (this.events.length > 0 && this.mirror.progress.rev >= rev),
    );
    await Promise.race([hasReached, this.finished]).finally(() => {
      isFinished = true;
    });
  }

  async expectRejection(message: string): Promise<void> {
    const error = await this.finished.catch((reason: unknown) => reason);
    expect(error).to.be.instanceOf(MirrorConfigError).with.property('message').that.includes(message);
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.finished.catch(() => {});
    await Promise.all(this.#clients.map(client => client.close()));
  }
}

/** Returns a function that starts mirrors, which are stopped after each test of the current suite. */
export function useMirrors(): (...args: ConstructorParameters<typeof RunningMirror>) => RunningMirror {
  const running: RunningMirror[] = [];
  afterEach(() => Promise.all(running.splice(0).map(mirror => mirror.stop())));
  return (...args) => {
    const mirror = new RunningMirror(...args);
    running.push(mirror);
    return mirror;
  };
}

/** All keys with their values, except the state of mirrors. */
export async function contentOf(client: Client): Promise<Record<string, string | null>> {
  const content: Record<string, string | null> = {};
  for await (const { key, value } of client.list('', { values: true }))
    if (!key.startsWith('/mirrors/')) content[key] = value;
  return content;
}

/** Writes in one transaction, and resolves with its revision. */
export async function writeAtomically(client: Client, ops: readonly TxnOp[]): Promise<number> {
  // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
  return (await client.txn({ then: ops })).rev;
}

export function setsOf(prefix: string, count: number, value: string): (TxnOp & { readonly key: string })[] {
  return Array.from({ length: count }, (_, index) => ({ op: 'set', key: `${prefix}${index}`, value }));
}

/** A cluster of one node in this process. It keeps its address when it is restarted or restored. */
export class SingleNode {
  readonly #cluster = new TestCluster();
  readonly #options: Partial<NodeOptions>;
  #client: Client | undefined;
  #backups = 0;

  private constructor(options: Partial<NodeOptions>) {
    this.#options = options;
  }

  static async start(options: Partial<NodeOptions> = {}): Promise<SingleNode> {
    const node = new SingleNode(options);
    await node.#cluster.start('n1', options);
    await node.#cluster.initialise('n1');
    return node;
  }

  /** An empty node that holds the feature level of version 0.2.0, which has no nested transactions. */
  static async startHeld(): Promise<SingleNode> {
    const node = new SingleNode({ holdsLevel: true });
    await node.#cluster.start('n1');
    await node.restore(join(PACKAGE.directory, 'test', 'released', '0.2.0', 'backup.ndjson'));
    await node.client.remove({ prefix: '' });
    expect(await node.client.status()).to.include({ level: 3 });
    return node;
  }

  get address(): string {
    return this.#cluster.address('n1');
  }

  get etcdAddress(): string {
    return this.#cluster.etcdAddress('n1');
  }

  get client(): Client {
    this.#client ??= connect(this.address, { user: '', timeout: TIMEOUT_MS });
    return this.#client;
  }

  async restart(): Promise<void> {
    await this.#cluster.stop('n1');
    await this.#cluster.start('n1', this.#options);
  }

  /** Takes a backup, and resolves with its path. */
  async backup(): Promise<string> {
    this.#backups += 1;
    const path = join(this.#cluster.node('n1').directory, '..', `backup-${this.#backups}.ndjson`);
    expect(await runInProcess(['backup', path, '--address', this.address])).to.include({ status: 0 });
    return path;
  }

  async restore(backup: string): Promise<void> {
    await this.#client?.close();
    this.#client = undefined;
    await this.#cluster.stop('n1');
    this.#cluster.node('n1').wipe();
    const args = [
      'restore',
      backup,
      '--data',
      this.#cluster.node('n1').directory,
      '--nodes',
      `n1=${this.address}`,
    ];
    expect(await runInProcess(args)).to.include({ status: 0 });
    await this.#cluster.start('n1', this.#options);
    await eventually('it has an origin', async () => (await this.#cluster.status('n1')).origin);
  }

  /** Rewrites a mirror checkpoint in the format of version 0.3.0. */
  async downgradePosition(key: string): Promise<void> {
    const { to, ancestors, ...position } = JSON.parse(
      (await this.client.get(key)).value ?? '',
    ) as MirrorPosition;
    await this.client.set(key, JSON.stringify(position));
  }

  async close(): Promise<void> {
    await this.#client?.close();
    await this.#cluster.close();
  }
}
