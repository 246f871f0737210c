import type { LineServer } from '../../server/api/lines/server.ts';
import { deriveClusterId } from '../../server/disk/data-directory.ts';
import { Ledger } from '../../server/memory/ledger.ts';
import { NO_SECURITY, type PeerConnection, type PeerSession } from '../../server/net/security.ts';
import type { RaftNode } from '../../server/node/raft-node.ts';
import type { NodeMessage } from '../../server/peers/codec.ts';
import type { Dial } from '../../server/peers/peers.ts';
import type { Client, Responder } from '../../server/ports/requests.ts';
import type { Storage } from '../../server/ports/storage.ts';
import type { StatusQuery } from '../../server/replica/cluster/membership.ts';
import type { Replica } from '../../server/replica/replica.ts';
import type { CompactionLimits } from '../../server/replica/snapshots/compaction.ts';
import { OWNER_LOGIN } from '../../server/state/access.ts';
import type { HistoryBounds } from '../../server/state/history.ts';
import type { Platform } from '../../src/ports/platform.ts';
import type { Timing } from '../../src/raft/core.ts';
import type { Entry } from '../../src/raft/log.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import { failure } from '../../src/wire/errors.ts';
import type { Request } from '../../src/wire/ops.ts';
import { failed, type Outcome, outcomeOfError } from '../../src/wire/reply.ts';
import type { Raft } from '../../stages/8-membership/raft.ts';
import type { Rng } from '../core/rng.ts';
import type { Timeline } from '../core/timeline.ts';
import { DurableLog } from '../disk/durable-log.ts';
import { SimDisk } from '../disk/sim-disk.ts';
import { SimFile } from '../disk/sim-file.ts';
import { SimConnection } from '../network/sim-connection.ts';
import { type LinkEnd, simCodec } from '../network/sim-link.ts';
import { type Build, CURRENT_BUILD } from './builds.ts';
import { EventLoop } from './event-loop.ts';
import { SimHeap } from './sim-heap.ts';
import type { Preemption } from './tuning.ts';

const DATA_DIR = '/data';
/** The same interval as in the production server. */
const SWEEP_INTERVAL_MS = 50;
/** The part of the server that `status` needs. */
const STUB_SERVER = {
  connections: 0,
  uptime: 0,
  security: NO_SECURITY,
  notices: NO_SECURITY.notices,
} as LineServer;

export interface NodeEvents {
  onStart(node: SimNode): void;
  /** Called before the core gets its first input. */
  onCoreCreated(raft: Raft, timing: Timing): void;
  afterCallback(node: SimNode): void;
  onThrow(node: SimNode, error: unknown): void;
  /** Called when the node reports that it must stop. */
  onFatal(node: SimNode, error: Error): void;
  onDurable(node: SimNode): void;
  /** Called when a client's request reaches the node, and when its reply leaves. */
  onRequest(request: Request): void;
  onReply(node: SimNode, request: Request, outcome: Outcome): void;
}

/** The settings that all nodes of a run share. */
export interface NodeSettings {
  /** The size limits of a log segment and of the vote file, in bytes. */
  readonly segmentBytes?: number;
  readonly voteFileBytes?: number;
  /** When logs are compacted; almost never by default. */
  readonly limits?: CompactionLimits | undefined;
  /** The history that nodes keep for watches; everything by default. */
  readonly history?: HistoryBounds | undefined;
  /** Heartbeat and election timing; the production values by default. */
  readonly timing?: Timing | undefined;
  /** Where time slices end; after a fixed number of steps by default. */
  readonly preemption?: Preemption | undefined;
  /** The `--leader-priority` of each node. */
  readonly priorities?: Readonly<Record<string, number>> | undefined;
  readonly heapBytes?: number | undefined;
  /** How long an fsync takes on a healthy disk. */
  readonly syncLatencyUs?: number;
}

export interface SimNodeOptions extends NodeAddress, NodeSettings {
  /** The first members of the cluster, including this node. Without them, the node waits until it is added. */
  readonly nodes: readonly NodeAddress[] | undefined;
  readonly timeline: Timeline;
  readonly rng: Rng;
  readonly clockRate: number;
  readonly dial: (node: SimNode) => Dial;
  readonly queryStatus: (node: SimNode) => StatusQuery;
  readonly events: NodeEvents;
}

interface PendingRequest extends Responder {
  readonly request: Request;
}

/** The state that is lost when the process exits. */
export interface SimProcess {
  readonly loop: EventLoop;
  readonly build: Build;
  readonly node: RaftNode;
  readonly storage: Storage;
  readonly pending: Set<PendingRequest>;
  /** The sessions that receive the messages of the other nodes. */
  readonly sessions: Map<string, PeerSession>;
}

/** A simulated machine: a disk, and a process of the production code that can end and start again. */
export class SimNode implements LinkEnd {
  readonly id: string;
  readonly address: string;
  readonly disk: SimDisk;
  /** The version of the production code that the node runs from its next start. */
  build = CURRENT_BUILD;
  readonly heap: SimHeap;
  durable: DurableLog;
  lostDisk: DurableLog | undefined;
  process: SimProcess | undefined;
  incarnation = 0;
  isDecommissioned = false;
  /** The disk was lost, and the node has a new, empty one. */
  isWiped = false;
  readonly #options: SimNodeOptions;

  constructor(options: SimNodeOptions) {
    this.id = options.id;
    this.address = options.address;
    this.#options = options;
    const { timeline, rng, events } = options;
    this.disk = new SimDisk({
      rng: rng.fork(),
      after: (delay, run) => void timeline.after(delay, run),
      onDurable: () => {
        this.durable.update();
        events.onDurable(this);
      },
    });
    this.durable = new DurableLog(this.disk, DATA_DIR);
    this.heap = new SimHeap(options.heapBytes);
    this.repairDisk();
  }

  repairDisk(): void {
    const { disk } = this;
    disk.syncLatencyUs = this.#options.syncLatencyUs ?? 400;
    disk.freeBytes = Number.POSITIVE_INFINITY;
    disk.failsNextSync = false;
    disk.unstall();
  }

  /** The disk against which this node's votes and acknowledgements are checked: after a wipe, the old disk. */
  get accountableDisk(): DurableLog {
    return this.lostDisk ?? this.durable;
  }

  /** Whether this node has durably stored the data-directory id of another node. */
  knowsInstanceOf({ id }: SimNode): boolean {
    const file = this.disk.find(`${DATA_DIR}/node.json`);
    if (!(file instanceof SimFile)) return false;
    const { peers = {} } = JSON.parse(file.syncedText(9)) as { peers?: Readonly<Record<string, string>> };
    return peers[id] !== undefined || this.raft?.state.committedConfiguration.instances?.[id] !== undefined;
  }

  get isRunning(): boolean {
    return this.process !== undefined;
  }

  get replica(): Replica | undefined {
    return this.process?.node.replica;
  }

  /** The core, if the node is part of a cluster. */
  get raft(): Raft | undefined {
    return this.replica?.core as Raft | undefined;
  }

  /**
   * Returns the entries in an index range. After a start from a snapshot, entries that the snapshot covers may be
   * only on the node's disk.
   */
  entries(from: number, to: number): readonly Entry[] {
    const log = this.raft?.state.log;
    if (this.process === undefined || log === undefined || from > to) return [];
    const { firstCachedIndex } = log;
    if (from >= firstCachedIndex) return log.range(from, to);
    const lastStored = Math.min(to, firstCachedIndex - 1);
    const stored = this.process.storage.read(from, lastStored, Number.POSITIVE_INFINITY);
    // The storage returns unwritten entries only one per call, so recurse for the rest.
    return [...stored, ...this.entries(from + stored.length, to)];
  }

  /** Starts the process as `serve` does, but with simulated disk, network and clock. */
  start(): void {
    const { id, nodes, timeline, rng, clockRate, events } = this.#options;
    const { segmentBytes = 16_384, voteFileBytes = 512 } = this.#options;
    const { build } = this;
    const { openLocked, RaftNode, Raft } = build;
    this.incarnation += 1;
    const loop = new EventLoop({
      timeline,
      rng: rng.fork(),
      rate: clockRate,
      preemption: this.#options.preemption,
      afterCallback: () => events.afterCallback(this),
      onThrow: error => events.onThrow(this, error),
    });
    const random = rng.fork();
    const journal = openLocked(
      DATA_DIR,
      { node: id, ...(nodes && { cluster: deriveClusterId(nodes) }) },
      {
        files: this.disk.filesFor(run => loop.runIoCallback(run)),
        clock: loop.clock,
        segmentBytes,
        voteFileBytes,
        // Every other start keeps its log encoded, as a node with a small heap does.
        ...(this.incarnation % 2 === 0 && { maxDecodedBytes: 0 }),
        newInstance: () => `${id}-${this.incarnation}`,
        fatal: error => events.onFatal(this, error),
        warn: () => {},
      },
    );
    const dial = this.#options.dial(this);
    const node = new RaftNode(
      {
        id,
        stage: {
          number: 8,
          makeCore: (initialState, timing, nextRandom) => {
            const raft = new Raft(initialState, timing, nextRandom);
            events.onCoreCreated(raft, timing);
            return raft;
          },
        },
        journal,
        dial,
        codec: simCodec,
        queryStatus: this.#options.queryStatus(this),
        // These nodes have neither sockets nor passwords.
        platform: { clock: loop.clock } as Platform,
        clock: loop.clock,
        random: () => random.next(),
        newTokenKey: () => `key-${id}-${this.incarnation}`,
        limits: this.#options.limits,
        history: this.#options.history,
        ledger: new Ledger(this.heap),
        server: () => STUB_SERVER,
        timing: this.#options.timing,
        leaderPriority: this.#options.priorities?.[id],
      },
      this.address,
    );
    const process = {
      loop,
      build,
      node,
      storage: journal.storage,
      pending: new Set<PendingRequest>(),
      sessions: new Map<string, PeerSession>(),
    };
    this.process = process;
    node.start({ address: this.address }, nodes);
    loop.clock.every(SWEEP_INTERVAL_MS, () => timeOutExpiredRequests(process));
    events.onStart(this);
  }

  /** Like `kill -9`: all file writes survive, synced or not. */
  kill(): void {
    this.process?.loop.end();
    this.heap.reset();
    this.process = undefined;
  }

  losePower(): void {
    this.kill();
    this.durable.reset();
    this.disk.losePower();
  }

  /** Ends the process, and replaces the disk with an empty one. */
  wipe(): void {
    this.kill();
    this.isWiped = true;
    this.lostDisk = this.durable;
    this.durable = new DurableLog(this.disk, DATA_DIR);
    this.disk.wipe();
  }

  /** Handles a client's request. Without a login, everything is allowed. */
  request(
    request: Request,
    onReply: (outcome: Outcome) => void,
    client?: Client,
    login: number = OWNER_LOGIN,
  ): void {
    const process = this.process;
    if (process === undefined) return;
    process.loop.runIoCallback(() => {
      const deadline = process.loop.clock.now() + (request.timeout ?? 5_000);
      const pendingRequest: PendingRequest = {
        request,
        deadline,
        origin: { is: 'client', identity: undefined, client },
        login,
        certificateName: undefined,
        reply: (outcome, onSent) => {
          if (!process.pending.delete(pendingRequest) || this.process !== process) return;
          this.#options.events.onReply(this, request, outcome);
          onReply(outcome);
          onSent?.();
        },
      };
      process.pending.add(pendingRequest);
      this.#options.events.onRequest(request);
      try {
        if (Object.hasOwn(process.build.OPS, request.op))
          process.node.requests.execute(request, pendingRequest);
        else pendingRequest.reply(failed(failure('UNKNOWN_OP', `unknown op ${request.op}`)));
      } catch (error) {
        pendingRequest.reply(outcomeOfError(error));
      }
    });
  }

  /** Opens a connection for requests without ids. */
  connect(onReply: (outcome: Outcome) => void): SimConnection | undefined {
    const process = this.process;
    if (process === undefined) return undefined;
    return new SimConnection({
      clock: process.loop.clock,
      execute: (request, pending) => process.node.requests.execute(request, pending),
      onReply: outcome => {
        if (this.process === process) onReply(outcome);
      },
    });
  }

  runIoCallback(run: () => void): void {
    this.process?.loop.runIoCallback(run);
  }

  accept(
    handshake: Readonly<Record<string, unknown>>,
    connection: PeerConnection,
  ): { outcome: Outcome; session?: PeerSession } {
    const process = this.process;
    if (process === undefined) throw new Error(`${this.id} is down`);
    const accepted = process.node.accept(handshake, connection);
    if (accepted.session !== undefined) process.sessions.set(String(handshake.from), accepted.session);
    return accepted;
  }

  sessionOf(id: string): PeerSession | undefined {
    return this.process?.sessions.get(id);
  }

  onMessage(from: string, message: NodeMessage): void {
    this.replica?.onMessage(from, message);
  }
}

/** Answers expired requests with TIMEOUT, as a real connection does. */
function timeOutExpiredRequests({ loop, pending, build }: SimProcess): void {
  const now = loop.clock.now();
  for (const expiring of pending) {
    const { request, deadline } = expiring;
    if (deadline > now) continue;
    expiring.reply(
      failed(failure('TIMEOUT', 'request timed out', { definite: !build.isMutating(request.op) })),
    );
  }
}
