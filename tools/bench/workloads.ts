import type { Summary } from './benchmark-tool.ts';
import type { Operation } from './requests.ts';

/** A load from etcd's `benchmark` tool, for a comparison of both servers through the etcd API. */
export interface Workload {
  readonly name: string;
  readonly connections: number;
  readonly clients: number;
  /** The tool's subcommand and flags. `size` determines how long it runs. */
  readonly args: (size: number) => string;
  /** The size of the first run, which measures the new cluster. Without it, the workload has a fixed size and is repeated. */
  readonly initialSize?: number;
  /** Picks the result from the tool's summaries. The default is the first. */
  readonly resultOf?: (summaries: readonly Summary[]) => Summary | undefined;
  /** The minimum throughput relative to etcd that meets the goal. */
  readonly goal: number;
  readonly needsAuth?: boolean;
  /** Adds a row with the same load over the line protocol. */
  readonly lineOp?: Operation;
}

export const VALUE_BYTES = 256;
export const KEY_COUNT = 100_000;
/** Exists before each workload starts. */
export const RANGE_KEY = 'bench';
export const LINE_PROTOCOL_GOAL = 3;

const KEY_FLAGS = `--key-size=8 --key-space-size=${KEY_COUNT}`;
/** 5,000 watches on one key. */
const WATCH = 'watch --streams=10 --watch-per-stream=500';

export const WORKLOADS: readonly Workload[] = [
  {
    name: 'put, 256 B',
    connections: 100,
    clients: 1_000,
    args: size => `put ${KEY_FLAGS} --sequential-keys --val-size=${VALUE_BYTES} --total=${size}`,
    initialSize: 10_000,
    goal: 1.5,
    lineOp: 'set',
  },
  {
    name: 'put, 5 KB',
    connections: 10,
    clients: 100,
    args: size => `put --key-size=8 --key-space-size=1000 --sequential-keys --val-size=5000 --total=${size}`,
    initialSize: 5_000,
    goal: 1.5,
  },
  {
    name: 'range',
    connections: 100,
    clients: 1_000,
    args: size => `range ${RANGE_KEY} --total=${size}`,
    initialSize: 10_000,
    goal: 1.5,
    lineOp: 'get',
  },
  {
    name: 'txn-put, 8 operations',
    connections: 10,
    clients: 100,
    args: size => `txn-put ${KEY_FLAGS} --txn-ops=8 --val-size=${VALUE_BYTES} --total=${size}`,
    initialSize: 5_000,
    goal: 1.2,
  },
  {
    name: 'stm, 60 keys',
    connections: 10,
    clients: 30,
    // With one key per transaction, the tool writes nothing.
    args: size => `stm --keys=60 --total=${size}`,
    initialSize: 10_000,
    goal: 1,
  },
  {
    name: 'lease-keepalive',
    connections: 10,
    clients: 100,
    args: size => `lease-keepalive --total=${size}`,
    initialSize: 10_000,
    goal: 1,
  },
  {
    name: 'watch, creation',
    connections: 10,
    clients: 10,
    args: () => `${WATCH} --put-total=1`,
    goal: 1,
  },
  {
    name: 'watch, creation with auth',
    connections: 10,
    clients: 10,
    args: () => `${WATCH} --put-total=1`,
    goal: 1,
    needsAuth: true,
  },
  {
    name: 'watch, events',
    connections: 10,
    clients: 10,
    args: size => `${WATCH} --put-total=${size}`,
    initialSize: 50,
    // The tool's latency of an event is only the time that it takes to count it.
    resultOf: ([, events]) => events && { ...events, p99: Number.NaN },
    goal: 1.5,
  },
  {
    name: 'watch-latency',
    connections: 10,
    clients: 10,
    args: size => `watch-latency --put-rate=1000000 --put-total=${size}`,
    initialSize: 200,
    // The rate of sequential puts that 100 watchers receive, and the latency from a put's reply to its events.
    resultOf: ([puts, events]) => puts && events && { ...puts, p99: events.p99 },
    goal: 1,
  },
];
