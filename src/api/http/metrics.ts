import type { StatsFs } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { Counter, collectDefaultMetrics, Gauge, Histogram, Registry } from 'prom-client';
import { onEvents } from '../../ports/events.ts';
import type { Meter, Vitals } from '../../ports/requests.ts';
import type { LineServer } from '../lines/server.ts';
import type { Outcome } from '../../wire/reply.ts';
import { STALLS, type Status } from '../../wire/status.ts';

/**
 * The buckets of the histograms, in seconds. A read from memory takes less than the first. A change takes one or two
 * syncs.
 */
const LATENCIES = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5];

/** A disk that hangs must not hold up the metrics that report it. */
const STATFS_TIMEOUT_MS = 1_000;

/** Values that are read from `status` and from the server when the metrics are requested. */
const GAUGES: Readonly<
  Record<string, readonly [help: string, read: (status: Status, server: LineServer) => number]>
> = {
  raftline_leader: ['1 if this node leads', ({ role }) => Number(role === 'leader')],
  raftline_has_leader: ['1 if this node knows a leader', ({ leader }) => Number(leader !== null)],
  raftline_needs_attention: [
    '1 if an operator has to solve a problem; status says which',
    ({ notice }) => Number(notice !== undefined),
  ],
  raftline_term: ['The term of Raft', ({ term }) => term],
  raftline_leader_silence_seconds: [
    'On a follower: seconds since the last message of its leader',
    ({ silence = 0 }) => silence / 1_000,
  ],
  raftline_log_last_index: ['The last entry of the log', ({ log }) => log.last],
  raftline_log_bytes: ['Bytes of the log', ({ log }) => log.bytes],
  raftline_commit_index: ['The last entry that is known to be committed', ({ commit }) => commit],
  raftline_applied_index: ['The last entry that is applied', ({ applied }) => applied],
  raftline_snapshot_index: ['The last entry in the newest snapshot', ({ snapshot }) => snapshot.index],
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
  raftline_watches: ['Watches of clients', ({ watches }) => watches],
  raftline_connections: ['Clients that are connected', ({ connections }) => connections],
  raftline_pending_requests: ['Requests of clients without a reply yet', (_, server) => server.pending],
  raftline_received_bytes: [
    'Bytes of half-sent and unanswered requests',
    (_, server) => server.received.taken,
  ],
  raftline_unread_characters: [
    'Characters of replies that clients have not read yet',
    (_, server) => server.backlog.total,
  ],
};

/** Values that warn before something goes wrong (see examples/alerts.yaml). A value that is not known is NaN. */
const WARNINGS: Readonly<Record<string, readonly [help: string, read: (vitals: Vitals) => number]>> = {
  raftline_heap_used_bytes: [
    'Bytes of the heap in use, without garbage; the memory counts as full at 65 % of the limit',
    ({ heap }) => heap.used,
  ],
  raftline_heap_limit_bytes: ['The most bytes that V8 allows for the heap', ({ heap }) => heap.most],
  raftline_last_backup_timestamp_seconds: [
    'When the last backup of the cluster was complete; 0 before the first',
    ({ backedUp = Number.NaN }) => backedUp / 1_000,
  ],
};

/** The metrics of a node for Prometheus. The gauges are updated only when the metrics are requested. */
export class Metrics implements Meter {
  readonly #registry = new Registry();
  readonly #gauges: ReadonlyMap<string, Gauge>;
  readonly #info: Gauge;
  readonly #lag: Gauge;
  readonly #active: Gauge;
  readonly #stuck: Gauge;
  readonly #stalled: Gauge;
  readonly #connected: Gauge;
  readonly #certificates: Gauge;
  readonly #free: Gauge;
  readonly #size: Gauge;
  readonly #data: string | undefined;
  /** The call of `statfs` that is under way. Scrapes share it, so that a hung disk blocks only one thread of the pool. */
  #statfs: Promise<StatsFs | undefined> | undefined;
  readonly #requests: Counter;
  /**
   * The number of replies since the metrics were last requested, by operation and error code. This is ten times as fast
   * as a `Counter`.
   */
  readonly #answers = new Map<string, number>();
  readonly #latency: Histogram;
  readonly #syncs: Histogram;
  readonly #leave: () => void;

  /** `data`: the data directory, if the node has one. */
  constructor(node: string, data?: string) {
    this.#data = data;
    const registers = [this.#registry];
    collectDefaultMetrics({ register: this.#registry });
    const gauge = (name: string, help: string, labelNames: string[] = []) =>
      new Gauge({ name, help, labelNames, registers });
    this.#gauges = new Map(
      Object.entries({ ...GAUGES, ...WARNINGS }).map(([name, [help]]) => [name, gauge(name, help)]),
    );
    this.#info = gauge('raftline_info', 'Name, version, cluster and stage of this node; always 1', [
      'node',
      'version',
      'cluster',
      'stage',
    ]);
    this.#lag = gauge(
      'raftline_member_lag_entries',
      'On the leader: entries that a member does not have yet',
      ['member'],
    );
    this.#active = gauge('raftline_member_active', 'On the leader: 1 if the member answers', ['member']);
    this.#stuck = gauge(
      'raftline_member_stuck',
      'On the leader: 1 if the member responds, but stores none of the entries that it lacks',
      ['member'],
    );
    this.#stalled = gauge(
      'raftline_stalled',
      '1 if this has made no progress for several seconds: disk, apply, replication or commit',
      ['kind'],
    );
    this.#connected = gauge('raftline_member_connected', '1 if this node has a connection to the member', [
      'member',
    ]);
    this.#certificates = gauge(
      'raftline_certificate_expiry_timestamp_seconds',
      'When a TLS certificate ends: that of the node, or of an authority, which signs those of nodes and clients',
      ['certificate', 'subject'],
    );
    this.#free = gauge('raftline_disk_free_bytes', 'Free bytes of the disk with the data directory');
    this.#size = gauge('raftline_disk_size_bytes', 'All bytes of the disk with the data directory');
    this.#requests = new Counter({
      name: 'raftline_requests_total',
      help: 'Requests that were answered, by operation and by error code, or OK',
      labelNames: ['op', 'code'],
      registers,
    });
    const histogram = (name: string, help: string, labelNames: string[] = []) =>
      new Histogram({ name, help, labelNames, buckets: LATENCIES, registers });
    this.#latency = histogram('raftline_request_duration_seconds', 'Seconds from a request to its reply', [
      'op',
    ]);
    this.#syncs = histogram('raftline_fsync_duration_seconds', 'Seconds to make the log durable');
    const changes = new Counter({
      name: 'raftline_leader_changes_total',
      help: 'Changes of the leader that this node has seen',
      registers,
    });
    this.#leave = onEvents(event => {
      if (event.event === 'leader' && event.node === node) changes.inc();
    });
  }

  answered(op: string, outcome: Outcome, milliseconds: number): void {
    const name = outcome.ok ? op : `${op} ${outcome.error.code}`;
    this.#answers.set(name, (this.#answers.get(name) ?? 0) + 1);
    this.#latency.observe({ op }, milliseconds / 1_000);
  }

  synced(milliseconds: number): void {
    this.#syncs.observe(milliseconds / 1_000);
  }

  get contentType(): string {
    return this.#registry.contentType;
  }

  /** All metrics in the text format of Prometheus. */
  async text(status: Status, server: LineServer): Promise<string> {
    for (const [name, [, read]] of Object.entries(GAUGES)) this.#gauges.get(name)?.set(read(status, server));
    for (const [name, count] of this.#answers) {
      const [op = '', code = 'OK'] = name.split(' ');
      this.#requests.inc({ op, code }, count);
    }
    this.#answers.clear();
    const { node, version, cluster, stage, role, members, stalled = [] } = status;
    for (const each of [this.#info, this.#lag, this.#active, this.#stuck]) each.reset();
    this.#info.set({ node, version, cluster: cluster ?? '', stage }, 1);
    for (const kind of STALLS) this.#stalled.set({ kind }, Number(stalled.includes(kind)));
    for (const { id: member, lag, active, stuck = false } of role === 'leader' ? members : []) {
      if (lag !== undefined) this.#lag.set({ member }, lag);
      this.#active.set({ member }, Number(active !== false));
      this.#stuck.set({ member }, Number(stuck));
    }
    this.#warn(server);
    await this.#lookAtDisk();
    return this.#registry.metrics();
  }

  #warn({ service: { vitals }, security }: LineServer): void {
    for (const [name, [, read]] of Object.entries(WARNINGS))
      this.#gauges.get(name)?.set(vitals === undefined ? Number.NaN : read(vitals));
    for (const each of [this.#connected, this.#certificates]) each.reset();
    for (const [member, isConnected] of vitals?.connected ?? [])
      this.#connected.set({ member }, Number(isConnected));
    for (const { of: certificate, subject, at } of security.tls?.ends ?? [])
      this.#certificates.set({ certificate, subject }, at / 1_000);
  }

  async #lookAtDisk(): Promise<void> {
    // A stage without data, or a disk that does not answer, has no numbers.
    const disk = this.#data === undefined ? undefined : await this.#readDiskStats(this.#data);
    const bytesOf = (blocks = Number.NaN) => blocks * (disk?.bsize ?? 1);
    this.#free.set(bytesOf(disk?.bavail));
    this.#size.set(bytesOf(disk?.blocks));
  }

  #readDiskStats(path: string): Promise<StatsFs | undefined> {
    this.#statfs ??= statfs(path)
      .catch(() => undefined)
      .finally(() => {
        this.#statfs = undefined;
      });
    return Promise.race([this.#statfs, sleep(STATFS_TIMEOUT_MS, undefined, { ref: false })]);
  }

  close(): void {
    this.#leave();
  }
}
