import { expect } from 'chai';
import { MirrorConfigError, type MirrorPosition } from '../../../../cli/commands/mirror/mirror-position.ts';
import { Mirror, type MirrorEvents } from '../../../../cli/commands/mirror/mirroring.ts';
import { PrefixMapping } from '../../../../cli/commands/mirror/prefix-mapping.ts';
import { type Client, type ClientOptions, connect, type TxnOp } from '../../../../client/client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { startFromBackup } from '../../../shared/features.ts';
import { now } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import type { TestNodeOptions } from '../../../shared/test-node.ts';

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
    const open = ({ address, login }: Endpoint) => connect(address, { user: '', failFast: true, ...login });
    const clients = { source: open(source), target: open(target) };
    this.source = clients.source;
    this.#clients = Object.values(clients);
    const events: MirrorEvents = {
      onWaiting: () => this.events.push('waiting'),
      onResumed: () => this.events.push('resumed'),
      onResynced: ({ written, removed }) => this.events.push(`${written} written, ${removed} removed`),
      onRetry: () => this.events.push('retrying'),
      onLost: () => this.events.push('lost'),
      onResigned: () => this.events.push('resigned'),
      onActiveAgain: () => this.events.push('active again'),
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
  return (await client.txn({ then: ops })).rev;
}

export function setsOf(prefix: string, count: number, value: string): (TxnOp & { readonly key: string })[] {
  return Array.from({ length: count }, (_, index) => ({ op: 'set', key: `${prefix}${index}`, value }));
}

/** A cluster of one node, as the source or the target of mirrors. */
export interface Store extends Endpoint {
  readonly cluster: TestCluster;
  readonly options: TestNodeOptions;
  client: Client;
}

export async function startStore(options: TestNodeOptions = {}): Promise<Store> {
  const cluster = new TestCluster();
  // Unlike `bootstrap`, `init` lets the node start again on a restored data directory with the same options.
  await cluster.start('n1', options);
  await cluster.initialise('n1');
  return { cluster, options, address: cluster.address('n1'), client: cluster.client() };
}

/** Takes a backup, and resolves with its path. */
export async function backUp({ cluster }: Store): Promise<string> {
  const path = cluster.path(`backup-${now()}.ndjson`);
  expect(await cluster.run('backup', path)).to.include({ status: 0 });
  return path;
}

/** Replaces the cluster at the address of a store. */
export async function restore(store: Store, backup: string): Promise<void> {
  await store.client.close();
  store.client = await startFromBackup(store.cluster, backup, store.options);
}

/** Rewrites a mirror checkpoint in the format of version 0.3.0. */
export async function downgradePosition({ client }: Store, key: string): Promise<void> {
  const { to, ancestors, ...position } = JSON.parse((await client.get(key)).value ?? '') as MirrorPosition;
  await client.set(key, JSON.stringify(position));
}
