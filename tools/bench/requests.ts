import { hash } from 'node:crypto';

/** The operation that a caller repeats, cycling through the keys. */
export type Operation = 'get' | 'set';

const KEY_COUNT = 1_000;

/** Keys of equal length. Each size of value has its own keys, so that a `get` finds a value of that size. */
export function keysOf(size: number, count = KEY_COUNT): string[] {
  const digits = String(count).length;
  return Array.from({ length: count }, (_, n) => `/bench/${size}/${String(n).padStart(digits, '0')}`);
}

/** The value that every `set` writes, and every `get` reads. */
export function valueOfSize(size: number): string {
  return 'v'.repeat(size);
}

/** Request lines of equal length. */
export function requestLines(op: Operation, size: number, keyCount?: number): string[] {
  return keysOf(size, keyCount).map((key, n) => {
    const fields = op === 'set' ? { op, key, value: valueOfSize(size) } : { op, key };
    return JSON.stringify({ id: 1_000_000 + n, ...fields });
  });
}

/** More than a node's summary of deletions holds, so that it has to merge them. */
const DELETED_KEY_COUNT = 8_192;

/** Request lines of equal length, in pairs that create a key and delete it. The names are in no order, like those of locks. */
export function deletionLines(size: number): string[] {
  return Array.from({ length: DELETED_KEY_COUNT }, (_, n) => {
    const key = `/bench/deleted/${hash('sha256', String(n)).slice(0, 16)}`;
    const set = JSON.stringify({ op: 'set', key, value: valueOfSize(size) });
    return [set, JSON.stringify({ op: 'remove', key }).padEnd(set.length)];
  }).flat();
}

/**
 * How requests reach a server: as prepared lines on sockets, or through a client library. `sessionless` is our client without a
 * session. `etcd-go` is etcd's own Go client, in the program `etcd-load`, which also calls either API with plain
 * grpc-go.
 */
export type ClientKind =
  'lines' | 'raftline' | 'sessionless' | 'grpc' | 'etcd3' | (typeof GO_CLIENT_KINDS)[number];
export const GO_CLIENT_KINDS = ['etcd-go', 'grpc-go-native', 'grpc-go-etcd'] as const;

export interface Task {
  /** With several addresses, separated by commas, callers of the kind `lines` are spread over them. */
  readonly address: string;
  readonly clientKind: ClientKind;
  readonly op: Operation;
  /** The length of a value in characters. */
  readonly size: number;
  /** For callers of the kind `lines`. */
  readonly keyCount?: number;
  /** For callers of the kind `lines`: every other request deletes the key that the one before it wrote. */
  readonly deletes?: boolean | undefined;
  readonly callers: number;
  /** Pending requests of each caller. */
  readonly depth: number;
  /** Requests per second in an open loop. Without it, a caller sends the next request when it has the reply. */
  readonly rate?: number;
  /** Milliseconds of load before the measurement, and during it. */
  readonly warmUp: number;
  readonly duration: number;
}

/** The result. Latencies are in milliseconds. `cpu` is the share of one CPU that the load generator used. */
export interface LoadResult {
  readonly opsPerSecond: number;
  readonly p50: number;
  readonly p99: number;
  readonly p999: number;
  readonly cpu: number;
}

/** The callers of one server. They add the latency of each request to a histogram. */
export interface Callers {
  /** Starts a closed loop: each caller sends the next request when it has the reply. */
  start(): void;
  /** Sends requests without waiting for pending ones. Their latency counts from `due`. */
  send(count: number, due: number): void;
  /** Stops the callers. Throws if a request failed. */
  stop(): Promise<void>;
}

/** One step of the table `fleet`. A generator keeps its connections from one step to the next. */
export interface FleetTask {
  readonly step:
    | 'seed'
    | 'start'
    | 'register'
    | 'stop'
    | 'change'
    | 'failover'
    | 'probe'
    | 'connectCallers'
    | 'call'
    | 'startWriter'
    | 'stopWriter'
    | 'grant'
    | 'renew'
    | 'hold'
    | 'write'
    | 'check'
    | 'renewInTurn';
  /** `library` is raftline's client library. The generator in Go speaks the others. */
  readonly protocol: 'lines' | 'etcd' | 'library';
  readonly addresses: readonly string[];
  readonly prefix: string;
  readonly keys: number;
  readonly size: number;
  readonly applications?: number;
  /** The path of another version's client library. */
  readonly library?: string | undefined;
  /** With the path of a CA certificate, each application uses TLS and logs in as a user of its own. */
  readonly caPath?: string;
  /** The process that `failover` kills, or with `hang` suspends. */
  readonly pid?: number;
  readonly hang?: boolean;
  /** The TTL of the lease, and for how long it is renewed, in seconds. */
  readonly ttl?: number;
  readonly seconds?: number;
  /** The leases of each application. */
  readonly leases?: number;
  /** The writes per second of the steps `write` and `startWriter`. */
  readonly rate?: number;
}

/** The duration of a step, the CPU time of its generator, and one error for each application that failed. */
export interface FleetResult {
  readonly ms: number;
  readonly cpuMs: number;
  readonly errors: readonly string[];
  /** The renewals per second of the step `renewInTurn`. */
  readonly rate?: number;
  /** The duration of each call of the step `call`. */
  readonly callsMs?: readonly number[];
  /** What the writer that `stopWriter` ends has seen. */
  readonly longestGapMs?: number;
  readonly isLockLost?: boolean;
}

/** A command for a load generator: run a measurement, write all keys for the reads that follow, or drive a fleet. */
export type GeneratorCommand =
  { readonly run: Task } | { readonly prepare: Task } | { readonly fleet: FleetTask };

export type GeneratorReply = { readonly seen?: LoadResult | FleetResult } | { readonly error: string };

/** The environment variable with the path of the CA certificate. Load generators need it for nodes with TLS. */
export const CA_PATH_ENV = 'BENCH_TLS_CA';
