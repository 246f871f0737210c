import { configurationOf, NO_CONFIGURATION } from '../../src/raft/configuration.ts';
import { type Chapters, DEFAULT_TIMING, type LogCore, type Timing } from '../../src/raft/core.ts';
import type { Entry } from '../../src/raft/log.ts';
import type { Envelope, InstallSnapshot, Message, ReadGrant } from '../../src/raft/messages.ts';
import type { InitialState } from '../../src/raft/state.ts';
import { MAX_BACKOFF_FACTOR } from '../../stages/6-election/election.ts';
import { violated } from '../checks/violation.ts';
import { CoreInvariants, entriesOf } from './core-invariants.ts';
import {
  configurationWithVoters,
  type DurableState,
  EMPTY_DISK,
  ModelDisk,
  type ModelSnapshot,
} from './model-disk.ts';

/** The Raft core of one node, with only the chapters (feature modules) that its stage includes. */
type Core = LogCore & Partial<Chapters>;

/** Creates the Raft core of one node for a given stage. */
export type MakeCore = (initialState: InitialState, timing: Timing, random: () => number) => Core;

export interface CoreClusterOptions {
  readonly nodes: readonly string[];
  /** The initial voters; all nodes by default. The other nodes start outside the cluster. */
  readonly members?: readonly string[];
  readonly make: MakeCore;
  /** The disk of each node before its first start. */
  readonly disks?: Readonly<Record<string, DurableState>>;
  readonly timing?: Timing;
  /** Some members run elsewhere, so the invariants that span nodes cannot be checked. */
  readonly isPartial?: boolean;
}

interface Node {
  readonly id: string;
  disk: ModelDisk;
  core?: Core | undefined;
  /** Whether writes are synced at once. A test can turn this off. */
  isSyncing: boolean;
  applied: Entry[];
  /** The snapshot that the node is receiving, and the number of chunks that have arrived. */
  incoming?: { readonly index: number; readonly term: number; chunks: number } | undefined;
  grantedReads: ReadGrant[];
}

const CHUNKS_PER_SNAPSHOT = 3;

/** After this many deliveries, the nodes are assumed to be in a livelock. */
const MAX_DELIVERIES = 20_000;
/** Mocha cannot end a synchronous loop, so each loop that waits for a core has a limit. */
const MAX_READY_CYCLES = 1_000;
const MAX_ROUNDS = 1_000;

/**
 * A cluster of cores without time, threads or randomness. Messages wait on their links until a test delivers them. A crash
 * loses what was not synced. After every step, the safety rules of Raft are checked.
 *
 * The simulator (../world.ts) cannot replace it: the chapters' tests and scenario files name each tick, delivery and sync,
 * and run the cores of every stage without a node around them.
 */
export class CoreCluster {
  readonly timing: Timing;
  readonly invariants = new CoreInvariants();
  readonly #options: CoreClusterOptions;
  readonly ids: readonly string[];
  readonly #nodes = new Map<string, Node>();
  readonly #queues = new Map<string, Message[]>();
  readonly #cutLinks = new Set<string>();
  /** All snapshots that were ever made, by their index, and all entries that were ever applied. */
  readonly snapshots = new Map<number, ModelSnapshot>();
  readonly #history: Entry[] = [];
  readonly #minReadIndexes = new Map<string, number>();
  #voteRequestCount = 0;
  /** If true, a fully received snapshot is installed only in the node's next Ready cycle, after other messages. */
  installsLate = false;
  /** If true, a compacting leader retains the entries that reachable followers still need. */
  holdsLogs = false;
  /** Called with every message that a node sends, delivered or not. */
  onSent: (from: string, envelope: Envelope) => void = () => {};

  constructor(options: CoreClusterOptions) {
    this.#options = options;
    this.timing = options.timing ?? DEFAULT_TIMING;
    this.ids = options.nodes;
    for (const id of options.nodes) {
      const disk = new ModelDisk(options.disks?.[id] ?? EMPTY_DISK);
      this.#nodes.set(id, { id, disk, isSyncing: true, applied: [], grantedReads: [] });
    }
    for (const id of options.nodes) this.restart(id);
  }

  isRunning(id: string): boolean {
    return this.#node(id).core !== undefined;
  }

  core(id: string): Core {
    const { core } = this.#node(id);
    if (core === undefined) throw new Error(`${id} is down`);
    return core;
  }

  entries(id: string): readonly Entry[] {
    return entriesOf(this.core(id).state);
  }

  terms(id: string): readonly number[] {
    return this.entries(id).map(({ term }) => term);
  }

  /** All entries that a node has applied. Installing a snapshot replaces the array. */
  history(id: string): readonly Entry[] {
    return this.#node(id).applied;
  }

  /** The commands that a node has applied since it started. */
  applied(id: string): readonly unknown[] {
    return this.#node(id).applied.map(({ command }) => command);
  }

  /** The reads that a node has confirmed. */
  grantedReads(id: string): readonly ReadGrant[] {
    return this.#node(id).grantedReads;
  }

  durable(id: string): DurableState {
    return this.#node(id).disk.durable;
  }

  get leaders(): readonly string[] {
    return this.#running().flatMap(({ state }) => (state.role === 'leader' ? [state.id] : []));
  }

  #node(id: string): Node {
    const node = this.#nodes.get(id);
    if (node === undefined) throw new Error(`unknown node ${id}`);
    return node;
  }

  #running(): Core[] {
    return [...this.#nodes.values()].flatMap(({ core }) => core ?? []);
  }

  // Node operations.

  tick(id: string, count = 1): void {
    for (let ticks = 0; ticks < count; ticks += 1) {
      this.core(id).tick();
      this.#processReady(id);
    }
  }

  tickAll(count = 1): void {
    for (let ticks = 0; ticks < count; ticks += 1)
      for (const id of this.ids) if (this.isRunning(id)) this.tick(id);
  }

  canTimeOut(id: string): boolean {
    const { state, membership } = this.core(id);
    return state.role !== 'leader' && membership?.mayCampaign !== false;
  }

  /** Ticks a node until it starts an election. */
  timeOut(id: string): void {
    const { state } = this.core(id);
    const { term, role } = state;
    const campaigns = this.#voteRequestCount;
    for (let ticks = 0; ticks <= 2 * MAX_BACKOFF_FACTOR * this.timing.electionTicks; ticks += 1) {
      this.tick(id);
      if (state.role !== role || state.term !== term || this.#voteRequestCount > campaigns) return;
    }
    throw new Error(`${id} did not start an election: it is a ${state.role}`);
  }

  /** Proposes commands. A command that starts with `large` counts as 5,000 bytes, and so fills a probe message. */
  propose(id: string, ...commands: unknown[]): number {
    const sizeOf = (command: unknown) => (String(command).startsWith('large') ? 5_000 : 64);
    const index = this.core(id).propose(commands.map(command => ({ command, size: sizeOf(command) })));
    this.#processReady(id);
    return index;
  }

  read(id: string, number: number): void {
    this.#minReadIndexes.set(`${id} ${number}`, this.invariants.highestCommit);
    this.core(id).heartbeats?.requestReadIndex(number);
    this.#processReady(id);
  }

  transfer(id: string, to: string): void {
    this.core(id).election?.transferLeadership(to);
    this.#processReady(id);
  }

  /** Requests a membership change. Known nodes keep their addresses. */
  changeMembership(id: string, voters: readonly string[], nodes: readonly string[], force = false): void {
    const addresses = nodes.map(node => [node, `${node}:7001`]);
    const to = configurationOf({ nodes: Object.fromEntries(addresses), voters });
    this.core(id).membership?.proposeChange(to, force);
    this.#processReady(id);
  }

  /** Snapshots all applied entries, and keeps the last `keep` of them in the log. */
  compact(id: string, keep = 0): void {
    const { state, snapshots } = this.core(id);
    const { applyingIndex: index, log } = state;
    const term = log.termAt(index) ?? 0;
    if (snapshots === undefined || index <= state.snapshot.index || !state.isVoteDurable) return;
    const from = Math.max(log.base.index, index - keep);
    const base = { index: from, term: log.termAt(from) ?? 0 };
    const snapshot = { index, term, configuration: state.configurationAt(index), base };
    this.snapshots.set(index, snapshot);
    this.#node(id).disk.saveSnapshot(snapshot);
    snapshots.compact(snapshot);
    snapshots.compactLog(from, {
      minIndex: 0,
      isHeldFor: other => this.holdsLogs && !this.#cutLinks.has(`${id} ${other}`),
    });
    this.#processReady(id);
  }

  linkUp(id: string, peer: string): void {
    this.core(id).onLinkUp(peer);
    this.#processReady(id);
  }

  /** Tells a node that a peer has crashed, which need not be true. */
  suspect(id: string, peer: string): void {
    this.core(id).failover?.suspect(peer);
    this.#processReady(id);
  }

  step(from: string, to: string, message: Message): void {
    this.core(to).step(from, message);
    this.#processReady(to);
  }

  /** From now on, the node's disk syncs only when `sync` is called. */
  holdDisk(id: string): void {
    this.#node(id).isSyncing = false;
  }

  /** Syncs the oldest batches, or all of them. */
  sync(id: string, batches?: number): void {
    this.#sync(this.#node(id), batches);
    this.#processReady(id);
  }

  /** From now on, the node's disk syncs at once. */
  releaseDisk(id: string): void {
    this.#node(id).isSyncing = true;
    this.#processReady(id);
  }

  crash(id: string): void {
    const node = this.#node(id);
    node.core = undefined;
    node.disk.crash();
    node.disk.recover();
    node.applied = [];
    node.incoming = undefined;
    node.grantedReads = [];
    this.invariants.onCrash(id, this.#disks());
    for (const key of this.#minReadIndexes.keys())
      if (key.startsWith(`${id} `)) this.#minReadIndexes.delete(key);
    for (const other of this.ids) this.#queues.delete(`${other} ${id}`);
  }

  /** Stops a node and erases its disk. */
  wipe(id: string): void {
    this.crash(id);
    this.#node(id).disk = new ModelDisk(EMPTY_DISK);
    this.invariants.onCrash(id, this.#disks());
  }

  /** Starts a node from its disk, and connects it. */
  restart(id: string): void {
    this.#start(id);
    for (const other of this.ids) {
      if (other === id || this.#cutLinks.has(`${other} ${id}`)) continue;
      if (this.isRunning(other)) this.linkUp(other, id);
    }
  }

  /** Crashes a node and starts it again. The others do not notice. */
  reboot(id: string): void {
    this.crash(id);
    this.#start(id);
  }

  #start(id: string): void {
    const node = this.#node(id);
    const { nodes, members = nodes, make } = this.#options;
    const { snapshot, ...durable } = node.disk.durable;
    const initialConfiguration = members.includes(id) ? configurationWithVoters(members) : NO_CONFIGURATION;
    const { configuration = initialConfiguration, base = { index: 0, term: 0 } } = snapshot ?? {};
    const initialState = { id, configuration, base, ...durable, ...(snapshot && { snapshot }) };
    node.applied = this.#history.slice(0, snapshot?.index ?? 0);
    // Each node's election timeout is fixed and grows with its position in the list, so runs are deterministic.
    const fraction = (nodes.indexOf(id) + 1) / (nodes.length + 1);
    node.core = make(initialState, this.timing, () => fraction);
    this.#processReady(id);
  }

  // Network operations.

  /** The messages in flight on a link, or all messages of a node. */
  queue(from: string, to?: string): readonly Message[] {
    if (to !== undefined) return this.#queues.get(`${from} ${to}`) ?? [];
    return this.ids.flatMap(id => this.#queues.get(`${from} ${id}`) ?? []);
  }

  /** Delivers the oldest messages of a link, or all that are on it now. Returns their number. */
  deliver(from: string, to: string, count = Number.POSITIVE_INFINITY): number {
    const messages = this.#queues.get(`${from} ${to}`)?.splice(0, count) ?? [];
    for (const message of messages) if (this.isRunning(to)) this.step(from, to, message);
    return messages.length;
  }

  /** Delivers all messages that are in flight now, but not the replies to them. Returns their number. */
  deliverRound(): number {
    const counts = this.#links().map(([from, to]) => [from, to, this.queue(from, to).length] as const);
    let delivered = 0;
    for (const [from, to, count] of counts) if (count > 0) delivered += this.deliver(from, to, count);
    return delivered;
  }

  /** Delivers all messages and their replies, until none is in flight. Returns the number of rounds. */
  deliverAll(): number {
    let delivered = 0;
    for (let rounds = 0; ; rounds += 1) {
      const count = this.deliverRound();
      if (count === 0) return rounds;
      delivered += count;
      if (delivered > MAX_DELIVERIES)
        throw new Error(`livelock: the nodes never stop exchanging messages: ${this.#sampleTraffic()}`);
    }
  }

  /** Describes the messages in flight, and delivers them to describe their replies too: either side may be at fault. */
  #sampleTraffic(): string {
    const inFlight = () => this.ids.flatMap(id => this.queue(id).map(({ type }) => ({ id, type })));
    const first = inFlight();
    this.deliverRound();
    const senders = new Map<string, Set<string>>();
    for (const { id, type } of [...first, ...inFlight()])
      senders.set(type, (senders.get(type) ?? new Set<string>()).add(id));
    return [...senders]
      .map(([type, ids]) => `'${type}' from ${[...ids].join(', ')}`)
      .sort()
      .join('; ');
  }

  /** Delivers round after round until a condition holds. */
  deliverUntil(description: string, condition: () => boolean): void {
    for (let rounds = 0; !condition(); rounds += 1) {
      if (rounds === MAX_ROUNDS || this.deliverRound() === 0)
        throw new Error(`gave up after ${rounds} rounds of messages, waiting until ${description}`);
    }
  }

  dropMessage(from: string, to: string, message: Message): void {
    this.#queues.set(
      `${from} ${to}`,
      this.queue(from, to).filter(other => other !== message),
    );
  }

  drop(from: string, to: string): readonly Message[] {
    const messages = this.queue(from, to);
    this.#queues.delete(`${from} ${to}`);
    return messages;
  }

  /** Appends a copy of every message of a link. */
  duplicate(from: string, to: string): void {
    this.#queues.set(`${from} ${to}`, [...this.queue(from, to), ...this.queue(from, to)]);
  }

  /** Reverses the order of the messages of a link. */
  reverse(from: string, to: string): void {
    this.#queues.set(`${from} ${to}`, [...this.queue(from, to)].reverse());
  }

  /** Cuts one direction of a link. Its messages are lost, and the nodes do not notice. */
  cutOneWay(from: string, to: string): void {
    this.#cutLinks.add(`${from} ${to}`);
    this.#queues.delete(`${from} ${to}`);
  }

  cut(a: string, b: string): void {
    this.cutOneWay(a, b);
    this.cutOneWay(b, a);
  }

  isolate(id: string): void {
    for (const other of this.ids) if (other !== id) this.cut(id, other);
  }

  /** Divides the nodes into groups. Nodes reach only their own group. */
  partition(...groups: readonly (readonly string[])[]): void {
    this.heal();
    for (const [from, to] of this.#links()) {
      if (!groups.some(group => group.includes(from) && group.includes(to))) this.cutOneWay(from, to);
    }
  }

  /** Repairs all links. The nodes notice that they are connected again. */
  heal(): void {
    const healed = [...this.#cutLinks].map(key => key.split(' ') as [string, string]);
    this.#cutLinks.clear();
    for (const [from, to] of healed) if (this.isRunning(from) && this.isRunning(to)) this.linkUp(from, to);
  }

  /** The directed links that are cut, as `from to`. */
  get cuts(): Iterable<string> {
    return this.#cutLinks;
  }

  #links(): [string, string][] {
    return this.ids.flatMap(from =>
      this.ids.filter(to => to !== from).map(to => [from, to] as [string, string]),
    );
  }

  // The host's Ready loop.

  #processReady(id: string): void {
    const node = this.#node(id);
    const core = this.core(id);
    this.#installSnapshot(node);
    for (let cycles = 0, isDone = false; !isDone; cycles += 1) {
      if (cycles === MAX_READY_CYCLES) throw new Error(`livelock: ${id} never stops writing or sending`);
      const ready = core.ready();
      for (const envelope of ready.messages) {
        this.invariants.checkSent(id, envelope);
        this.#send(id, envelope);
      }
      const isSaving =
        ready.vote !== undefined ||
        ready.resetTo !== undefined ||
        ready.entries.length > 0 ||
        ready.commit !== undefined;
      if (isSaving || ready.messagesAfterSync.length > 0) node.disk.write(ready);
      this.#checkInvariants(core);
      for (const entry of ready.committed) {
        this.invariants.checkApplied(id, entry);
        node.applied.push(entry);
        core.state.lastApplied = entry.index;
        this.#history[entry.index - 1] = entry;
      }
      for (const chunk of ready.snapshotChunks) this.#receiveChunk(node, chunk);
      if (!this.installsLate) this.#installSnapshot(node);
      for (const grant of ready.reads) this.#grantRead(node, grant);
      const isSynced = !node.isSyncing || node.disk.pending === 0;
      const isSending = ready.messages.some(({ message }) => message.type === 'install');
      isDone = isSynced && ready.snapshotChunks.length === 0 && !isSending;
      if (!isSynced) this.#sync(node);
    }
  }

  #receiveChunk(node: Node, { lastIndex: index, lastTerm: term, offset }: InstallSnapshot): void {
    const current = node.incoming?.index === index ? node.incoming : { index, term, chunks: 0 };
    if (offset === current.chunks && offset < CHUNKS_PER_SNAPSHOT) current.chunks += 1;
    node.incoming = current;
    this.core(node.id).snapshots?.acknowledgeChunks(current, current.chunks);
  }

  /** Installs a fully received snapshot, unless the node's commit index has reached it in the meantime. */
  #installSnapshot(node: Node): void {
    const { incoming } = node;
    const { state, snapshots } = this.core(node.id);
    if (incoming?.chunks !== CHUNKS_PER_SNAPSHOT || !state.isVoteDurable) return;
    node.incoming = undefined;
    const snapshot = this.snapshots.get(incoming.index);
    if (snapshot === undefined || snapshots?.needsSnapshot(incoming) !== true) return;
    node.disk.saveSnapshot(snapshot);
    if (snapshots.restore(snapshot, snapshot.configuration)) node.disk.markCommitted(snapshot.index);
    node.applied = this.#history.slice(0, snapshot.index);
  }

  #sync(node: Node, batches?: number): void {
    const { mark, messagesAfterSync: replies } = node.disk.sync(batches);
    for (const envelope of replies) {
      this.invariants.checkDurableSend(node.id, envelope, node.disk.durable);
      this.#send(node.id, envelope);
    }
    this.core(node.id).onDurable(mark);
  }

  #checkInvariants({ state }: Core): void {
    if (this.#options.isPartial || this.invariants.isUnchanged(state)) return;
    const running = this.#running().map(core => core.state);
    this.invariants.check(state, running, this.#disks());
  }

  #disks(): ReadonlyMap<string, DurableState> {
    return new Map([...this.#nodes.values()].map(({ id, disk }) => [id, disk.durable]));
  }

  #grantRead(node: Node, grant: ReadGrant): void {
    const minIndex = this.#minReadIndexes.get(`${node.id} ${grant.number}`);
    // Ignore grants that match no read: duplicates, and grants for a request that has since been retried.
    if (minIndex === undefined) return;
    if (grant.index < minIndex)
      violated('linearizable reads', `${node.id} may answer at ${grant.index}, not ${minIndex}`);
    node.grantedReads.push(grant);
  }

  #send(from: string, envelope: Envelope): void {
    if (envelope.message.type === 'request-vote') this.#voteRequestCount += 1;
    const key = `${from} ${envelope.to}`;
    const message = withChunkData(envelope.message);
    this.onSent(from, { to: envelope.to, message });
    if (message.type === 'install') {
      const end = message.offset + message.chunk.length;
      const nextOffset = end < CHUNKS_PER_SNAPSHOT ? end : undefined;
      this.core(from).snapshots?.onChunksSent(envelope.to, message.lastIndex, nextOffset);
    }
    if (this.#cutLinks.has(key)) return;
    const queue = this.#queues.get(key);
    if (queue === undefined) this.#queues.set(key, [message]);
    else queue.push(message);
  }
}

/** Adds the content to a snapshot chunk, as a host does before sending it. */
function withChunkData(message: Message): Message {
  if (message.type !== 'install') return message;
  const chunk =
    message.offset < CHUNKS_PER_SNAPSHOT ? [`${message.offset + 1} of ${CHUNKS_PER_SNAPSHOT}`] : [];
  return { ...message, chunk, bytes: CHUNKS_PER_SNAPSHOT, hash: `${message.lastIndex}` };
}
