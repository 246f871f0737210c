import type { StatsFs } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { Counter, collectDefaultMetrics, Gauge, Histogram, Registry } from 'prom-client';
import type { Clock } from '../../../src/ports/clock.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { STALLS, type Status } from '../../../src/wire/status.ts';
import type { Frontend } from '../../net/frontend.ts';
import { addEventsListener } from '../../ports/events.ts';
import type { HealthMetrics, MetricsRecorder } from '../../ports/requests.ts';
import { localStatus } from '../readiness.ts';

/** In-memory reads fall into the first bucket. Writes take as long as one or two fsyncs. */
const LATENCY_BUCKETS_SECONDS = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5];

/** A hung disk must not block the scrape that would report the hang. */
const STATFS_TIMEOUT_MS = 1_000;

/** What the gauges are read from, once per scrape. */
interface Scrape extends Status {
  readonly server: Frontend;
  /** Undefined while this node belongs to no cluster. */
  readonly health: HealthMetrics | undefined;
  /** Undefined for a stage without a data directory, or for an unresponsive disk. */
  readonly disk: StatsFs | undefined;
}

/** One time series of a gauge: the values of its labels, in their order, and its own value. */
type Series = readonly [labels: readonly string[], value: number];

/** A gauge with labels reads a list of series. Any other reads one value; undefined is exported as NaN. */
type GaugeRow = readonly [
  help: string,
  read: (scrape: Scrape) => number | undefined | readonly Series[],
  labelNames?: readonly string[],
];

/** Only the leader knows the progress of the members. */
function membersOfLeader({ role, members }: Scrape): Status['members'] {
  return role === 'leader' ? members : [];
}

const GAUGES: Readonly<Record<string, GaugeRow>> = {
  raftline_leader: ['1 if this node is the leader', ({ role }) => Number(role === 'leader')],
  raftline_has_leader: ['1 if this node knows a leader', ({ leader }) => Number(leader !== null)],
  raftline_needs_attention: [
    '1 if the node needs an operator; see the notice in status',
    ({ notice }) => Number(notice !== undefined),
  ],
  raftline_behind: [
    '1 if the node cannot confirm that it has the latest changes, so that its watchers may be stale',
    ({ behind = false }) => Number(behind),
  ],
  raftline_term: ['The current Raft term', ({ term }) => term],
  raftline_leader_silence_seconds: [
    'On a follower: seconds since the last message of its leader',
    ({ silence = 0 }) => silence / 1_000,
  ],
  raftline_log_last_index: ['The index of the last log entry', ({ log }) => log.last],
  raftline_log_bytes: ['Bytes of the log', ({ log }) => log.bytes],
  raftline_commit_index: ['The index of the last entry known to be committed', ({ commit }) => commit],
  raftline_applied_index: ['The index of the last applied entry', ({ applied }) => applied],
  raftline_snapshot_index: [
    'The index of the last entry in the newest snapshot',
    ({ snapshot }) => snapshot.index,
  ],
  raftline_snapshot_bytes: [
    'Bytes of the newest snapshot: the size of the store on disk',
    ({ snapshot }) => snapshot.bytes,
  ],
  raftline_revision: ['The revision of the store', status => Number((status as { rev?: number }).rev)],
  raftline_store_bytes: [
    'Approximate memory of the keys and their history, in bytes',
    ({ bytes = 0 }) => bytes,
  ],
  raftline_keys: ['Keys in the store', ({ keys }) => keys],
  raftline_watches: ['Active watches', ({ watches }) => watches],
  raftline_connections: ['Connected clients', ({ connections }) => connections],
  raftline_pending_requests: ['Client requests awaiting a reply', ({ server }) => server.pending],
  raftline_received_bytes: [
    'Bytes of partially received and pending requests',
    ({ server }) => server.ledger.accounts.requests.bytes,
  ],
  raftline_unread_characters: [
    'Bytes of replies that clients have not read yet',
    ({ server }) => server.ledger.accounts.replies.bytes,
  ],
  raftline_heap_used_bytes: [
    'Bytes of the heap in use, without garbage and requests in flight',
    ({ health }) => health?.heap.used,
  ],
  raftline_memory_free_bytes: [
    'Bytes of data that can be added before the memory is full; negative beyond that',
    ({ health }) => health?.heap.free,
  ],
  raftline_heap_limit_bytes: ['The V8 heap limit in bytes', ({ health }) => health?.heap.limit],
  raftline_last_backup_timestamp_seconds: [
    'When the last backup of the cluster was complete; 0 before the first',
    ({ health }) => (health?.backedUp ?? Number.NaN) / 1_000,
  ],
  raftline_info: [
    'Name, version, cluster and stage of this node; always 1',
    ({ node, version, cluster, stage }) => [[[node, version, cluster ?? '', String(stage)], 1]],
    ['node', 'version', 'cluster', 'stage'],
  ],
  raftline_memory_bytes: [
    'Bytes in an account of the memory ledger',
    ({ memory = {} }) => Object.entries(memory).map(([account, bytes]) => [[account], bytes]),
    ['account'],
  ],
  raftline_member_lag_entries: [
    'On the leader: entries that a member does not have yet',
    scrape => membersOfLeader(scrape).flatMap(({ id, lag }) => (lag === undefined ? [] : [[[id], lag]])),
    ['member'],
  ],
  raftline_member_active: [
    'On the leader: 1 if the member responds',
    scrape => membersOfLeader(scrape).map(({ id, active }) => [[id], Number(active !== false)]),
    ['member'],
  ],
  raftline_member_stuck: [
    'On the leader: 1 if the member responds, but stores none of the entries that it lacks',
    scrape => membersOfLeader(scrape).map(({ id, stuck = false }) => [[id], Number(stuck)]),
    ['member'],
  ],
  raftline_stalled: [
    '1 if this has made no progress for several seconds: disk, apply, replication or commit',
    ({ stalled = [] }) => STALLS.map(kind => [[kind], Number(stalled.includes(kind))]),
    ['kind'],
  ],
  raftline_member_connected: [
    '1 if this node has a connection to the member',
    ({ health }) => (health?.connected ?? []).map(([id, isConnected]) => [[id], Number(isConnected)]),
    ['member'],
  ],
  raftline_certificate_expiry_timestamp_seconds: [
    'When the TLS certificate of this node, or of a certificate authority, expires',
    ({ server }) =>
      (server.security.tls?.expiries ?? []).map(({ of, subject, at }) => [[of, subject], at / 1_000]),
    ['certificate', 'subject'],
  ],
  raftline_disk_free_bytes: [
    'Free bytes of the disk with the data directory',
    ({ disk }) => disk && disk.bavail * disk.bsize,
  ],
  raftline_disk_size_bytes: [
    'Total bytes of the disk with the data directory',
    ({ disk }) => disk && disk.blocks * disk.bsize,
  ],
};

interface MetricDefinition {
  readonly name: string;
  readonly type: 'counter' | 'gauge' | 'histogram' | 'summary';
  readonly help: string;
  readonly labelNames: readonly string[];
}

/** A node's Prometheus metrics. Gauges are updated only when scraped. */
export class Metrics implements MetricsRecorder {
  readonly #registry = new Registry();
  readonly #gauges: readonly { readonly gauge: Gauge; readonly read: GaugeRow[1] }[];
  readonly #clock: Clock;
  readonly #dataDir: string | undefined;
  /** The pending `statfs` call. Scrapes share it, so that a hung disk blocks only one thread of the pool. */
  #statfs: Promise<StatsFs | undefined> | undefined;
  #pendingText: Promise<string> | undefined;
  readonly #requests: Counter;
  /** Replies since the last scrape, by operation and error code. A `Map` is ten times as fast as a `Counter`. */
  readonly #replyCounts = new Map<string, number>();
  readonly #latency: Histogram;
  readonly #fsyncLatency: Histogram;
  readonly #unsubscribe: () => void;

  constructor(clock: Clock, node: string, dataDir?: string) {
    this.#clock = clock;
    this.#dataDir = dataDir;
    const registers = [this.#registry];
    collectDefaultMetrics({ register: this.#registry });
    this.#gauges = Object.entries(GAUGES).map(([name, [help, read, labelNames = []]]) => {
      return { gauge: new Gauge({ name, help, labelNames, registers }), read };
    });
    this.#requests = new Counter({
      name: 'raftline_requests_total',
      help: 'Completed requests, by operation and by error code, or OK',
      labelNames: ['op', 'code'],
      registers,
    });
    const histogram = (name: string, help: string, labelNames: string[] = []) =>
      new Histogram({ name, help, labelNames, buckets: LATENCY_BUCKETS_SECONDS, registers });
    this.#latency = histogram('raftline_request_duration_seconds', 'Seconds from a request to its reply', [
      'op',
    ]);
    this.#fsyncLatency = histogram('raftline_fsync_duration_seconds', 'Seconds to make the log durable');
    const leaderChanges = new Counter({
      name: 'raftline_leader_changes_total',
      help: 'Leader changes seen by this node',
      registers,
    });
    this.#unsubscribe = addEventsListener(event => {
      if (event.event === 'leader' && event.node === node) leaderChanges.inc();
    });
  }

  recordReply(op: string, outcome: Outcome, elapsedMs: number): void {
    const name = outcome.ok ? op : `${op} ${outcome.error.code}`;
    this.#replyCounts.set(name, (this.#replyCounts.get(name) ?? 0) + 1);
    this.#latency.observe({ op }, elapsedMs / 1_000);
  }

  recordSync(elapsedMs: number): void {
    this.#fsyncLatency.observe(elapsedMs / 1_000);
  }

  /** The registered metrics, for the generated reference. */
  get definitions(): readonly MetricDefinition[] {
    // prom-client's typings omit `labelNames`, and declare `type` as a numeric enum.
    return this.#registry.getMetricsAsArray() as unknown as MetricDefinition[];
  }

  get contentType(): string {
    return this.#registry.contentType;
  }

  /** All metrics in the text format of Prometheus. Concurrent scrapes share them, since no account covers their memory. */
  render(server: Frontend): Promise<string> {
    this.#pendingText ??= this.#render(server).finally(() => {
      this.#pendingText = undefined;
    });
    return this.#pendingText;
  }

  async #render(server: Frontend): Promise<string> {
    const disk = this.#dataDir === undefined ? undefined : await this.#readDiskStats(this.#dataDir);
    const scrape = { ...localStatus(server.service), server, health: server.service.healthMetrics, disk };
    for (const { gauge, read } of this.#gauges) {
      const series = read(scrape) ?? Number.NaN;
      gauge.reset();
      if (typeof series === 'number') gauge.set(series);
      else for (const [labels, value] of series) gauge.labels(...labels).set(value);
    }
    for (const [name, count] of this.#replyCounts) {
      const [op = '', code = 'OK'] = name.split(' ');
      this.#requests.inc({ op, code }, count);
    }
    this.#replyCounts.clear();
    return this.#registry.metrics();
  }

  #readDiskStats(path: string): Promise<StatsFs | undefined> {
    this.#statfs ??= statfs(path)
      .catch(() => undefined)
      .finally(() => {
        this.#statfs = undefined;
      });
    return new Promise(resolve => {
      const timer = this.#clock.after(STATFS_TIMEOUT_MS, () => resolve(undefined));
      void this.#statfs?.then(resolve).finally(() => timer.stop());
    });
  }

  close(): void {
    this.#unsubscribe();
  }
}
