import assert from 'node:assert/strict';
import type { Etcd3 } from 'etcd3';
import type { ConsoleApi } from '../../../cli/console/api.ts';
import { type Client, type ClientOptions, connect } from '../../../client/client.ts';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { LineClient, type Reply } from '../../shared/line-client.ts';
import type { RunningNodes } from '../subjects.ts';
import type { Command, CommandOptions, Output } from './command.ts';

export type Entries = readonly (readonly [key: string, value: string])[];

/** Calls a method of the console's server, and throws if it fails. */
export type ConsoleCall = <Name extends keyof ConsoleApi>(
  name: Name,
  request: Parameters<ConsoleApi[Name]>[0],
) => ReturnType<ConsoleApi[Name]>;

type Spawn = (args: readonly string[], options: CommandOptions) => Command;

/** The time limit of the whole trial ends a slow request first. */
const REQUEST_TIMEOUT_MS = 600_000;
const KEYS_PER_TXN = 100;
const CHARACTERS_PER_TXN = 400_000;

/** A running cluster, and its five interfaces. */
export class Store {
  readonly address: string;
  readonly cluster: Cluster;
  readonly client: Client;
  /** The environment of the commands. Add a login here. */
  readonly env: NodeJS.ProcessEnv;
  readonly #etcdAddress: string | undefined;
  readonly #spawn: Spawn;
  #connection: LineClient | undefined;

  constructor({ address, cluster, etcdAddresses }: RunningNodes, spawn: Spawn) {
    this.address = address;
    this.cluster = cluster;
    this.client = this.connect();
    this.env = { RAFTLINE_ADDRESS: address };
    this.#etcdAddress = etcdAddresses[0];
    this.#spawn = spawn;
  }

  /** Another client of the library. */
  connect(options: ClientOptions = {}): Client {
    return connect(this.address, { timeout: REQUEST_TIMEOUT_MS, ...options });
  }

  /** Writes keys quickly, many in each revision. */
  async fill(entries: Entries): Promise<void> {
    const longest = entries.reduce((most, [key, value]) => Math.max(most, key.length + value.length), 1);
    const count = Math.min(KEYS_PER_TXN, Math.ceil(CHARACTERS_PER_TXN / longest));
    const sets = entries.map(([key, value]) => ({ op: 'set', key, value }));
    const batches = Array.from({ length: Math.ceil(sets.length / count) }, (_, index) =>
      sets.slice(index * count, (index + 1) * count),
    );
    await this.lines(batches.map(then => ({ op: 'txn', then })));
  }

  /** Pipelines requests of the line protocol over one lasting connection, and throws if one fails. */
  async lines(requests: readonly object[]): Promise<Reply[]> {
    this.#connection ??= await LineClient.connect(this.address);
    for (const request of requests) this.#connection.send({ timeout: REQUEST_TIMEOUT_MS, ...request });
    const replies = await this.#connection.readReplies(requests.length, REQUEST_TIMEOUT_MS);
    for (const { ok, error } of replies) assert(ok, error?.message);
    return replies;
  }

  /** Runs a command against this cluster to its end. */
  run(args: readonly string[], options?: CommandOptions): Promise<Output> {
    return this.spawn(args, options).finished();
  }

  /** Starts a command that keeps running. */
  spawn(args: readonly string[], options: CommandOptions = {}): Command {
    return this.#spawn(args, { ...options, env: { ...this.env, ...options.env } });
  }

  /** A client of the etcd API, for a store that was started with `hasEtcd`. */
  async etcd(): Promise<Etcd3> {
    assert(this.#etcdAddress, 'start the store with hasEtcd');
    const { Etcd3 } = await import('etcd3');
    const grpcOptions = { 'grpc.max_receive_message_length': -1, 'grpc.enable_http_proxy': 0 };
    return new Etcd3({ hosts: `http://${this.#etcdAddress}`, grpcOptions });
  }

  /** Starts `raftline ui`. `urlOf` gives the URL of any other path, such as `/api/keys`. */
  async console(): Promise<{ call: ConsoleCall; urlOf(path: string): string }> {
    const { stdout } = await this.spawn(['ui', '--quiet']).waitFor('\n');
    const { origin, search } = new URL(stdout.trim());
    const urlOf = (path: string) => origin + path + search;
    const call = async (name: string, request: object) => {
      const response = await fetch(urlOf(`/api/${name}`), { method: 'POST', body: JSON.stringify(request) });
      const text = await response.text();
      assert(response.ok, text);
      return JSON.parse(text);
    };
    return { call: call as ConsoleCall, urlOf };
  }
}
