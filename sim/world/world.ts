import { type DataDirectoryError, errorCodeOf } from '../../server/disk/disk-errors.ts';
import type { NodeMessage } from '../../server/peers/codec.ts';
import type { OutdatedVersionError } from '../../server/state/command-levels.ts';
import type { Request } from '../../src/wire/ops.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { checkState } from '../checks/check-state.ts';
import { DerivedStateChecker } from '../checks/derived-state.ts';
import { History, type OutcomeCounts } from '../checks/history.ts';
import { Invariants } from '../checks/invariants.ts';
import { LeaseClosingChecker } from '../checks/lease-closing.ts';
import { EXPIRY_CHECK_INTERVAL_MS, LeaseExpiryChecker } from '../checks/lease-expiry.ts';
import { LeaseOutageChecker } from '../checks/lease-outages.ts';
import { Ledger } from '../checks/ledger.ts';
import { MessageChecker } from '../checks/message-checker.ts';
import { checkQuorums } from '../checks/quorums.ts';
import { ReplyChecker } from '../checks/reply-checker.ts';
import { messageOf, Violation, violationFromError } from '../checks/violation.ts';
import { Administrator } from '../clients/administrator.ts';
import { AimingClient, type AimingClientOptions } from '../clients/aiming-client.ts';
import type { ClientContext, RequestSender } from '../clients/attempt.ts';
import { LeaseHolder, type LeaseHolderOptions } from '../clients/lease-holder.ts';
import { OrderedClient, OrderedConnection } from '../clients/ordered-client.ts';
import { RandomClient, type RandomClientOptions } from '../clients/random-client.ts';
import { resumeIdleWatches } from '../clients/resuming-watcher.ts';
import { RevokedUserClient } from '../clients/revoked-user-client.ts';
import { SimClient, type Workload } from '../clients/sim-client.ts';
import { SimWatcher } from '../clients/sim-watcher.ts';
import { WatchOpener } from '../clients/watch-opener.ts';
import { Rng } from '../core/rng.ts';
import { Timeline } from '../core/timeline.ts';
import type { NetworkPath } from '../network/network-path.ts';
import { ActivityMonitor } from './activities.ts';
import { CURRENT_BUILD } from './builds.ts';
import { MS } from './event-loop.ts';
import type { SlowHardware } from './hardware.ts';
import { Machines } from './machines.ts';
import { nextBuild } from './next-build.ts';
import type { NodeEvents, NodeSettings, SimNode } from './sim-node.ts';

export interface WorldOptions extends NodeSettings {
  readonly seed: number;
  readonly size: number;
  /** The maximum clock drift, as a fraction. */
  readonly drift?: number;
  readonly hardware?: SlowHardware | undefined;
  readonly deliversStaleMessages?: boolean;
  readonly hidesRefusals?: boolean;
  readonly trace?: ((line: string) => void) | undefined;
}

/** The callback limit for all nodes of one run together. The busiest runs need a tenth of this. */
const MAX_CALLBACKS = 2_000_000;

export type MessageFilter = (from: string, to: string, message: NodeMessage) => boolean;

/**
 * A simulated cluster. Its nodes run the complete production code. Their disks, network, clocks and clients are simulated.
 * The same seed always gives the same history. All rules are checked while it runs. system/simulation.ts says why it is
 * separate from the simulation of the whole system.
 */
export class World {
  readonly timeline = new Timeline();
  readonly rng: Rng;
  readonly machines: Machines;
  readonly ledger: Ledger;
  readonly replyChecker: ReplyChecker;
  readonly invariants: Invariants;
  readonly history = new History();
  readonly activities = new ActivityMonitor();
  #derivedStateChecker: DerivedStateChecker | undefined;
  readonly #expiryChecker: LeaseExpiryChecker;
  readonly #outageChecker: LeaseOutageChecker;
  #administrator: Administrator | undefined;
  readonly tally: OutcomeCounts = { done: 0, conflict: 0, unknown: 0, rejected: 0, stale: 0 };
  callbacks = 0;
  /** The steps that the linearizability checker needed at the end. */
  searchSteps = 0;
  /** Messages arrive only if this returns true. */
  filter: MessageFilter = () => true;
  /** Called when the disk of a node fails. The node stops at the end of the callback. */
  onFatal: (node: SimNode, error: Error) => void = (node, error) => {
    this.fail(new Violation('no disk fails by itself', `${node.id}: ${error.message}`));
  };
  /** Called when a node stops because its version does not support a log entry. */
  onOutdated: (node: SimNode, error: OutdatedVersionError) => void = (node, error) => {
    this.fail(
      new Violation('no member gets an entry that its version does not know', `${node.id}: ${error.message}`),
    );
  };
  /** Receives the faults and other events of the world. */
  onReport: (text: string, isViolation: boolean) => void = () => {};
  /** Called for every message when it leaves. */
  onSent: (from: string, to: string, message: NodeMessage) => void = () => {};
  beforeStart: (node: SimNode) => void = () => {};
  /** Rewrites a client's request before it is sent. */
  rewriteRequest: (request: Request) => Request = request => request;
  readonly #messageChecker: MessageChecker;
  #violation: Violation | undefined;
  readonly watchers: SimWatcher[] = [];
  readonly #clients: (RequestSender | OrderedClient)[] = [];
  #usesOnlyMembers = false;
  readonly #orderedClients: (OrderedClient | OrderedConnection)[] = [];
  readonly #trace: ((line: string) => void) | undefined;

  constructor({
    seed,
    size,
    drift = 0,
    hardware,
    deliversStaleMessages = false,
    hidesRefusals = false,
    trace,
    ...settings
  }: WorldOptions) {
    this.rng = new Rng(seed);
    this.ledger = new Ledger({ now: () => this.timeline.now, maxClockRate: 1 + drift });
    this.replyChecker = new ReplyChecker(this.ledger);
    this.#expiryChecker = new LeaseExpiryChecker(this.ledger.model, 1 - drift);
    this.#outageChecker = new LeaseOutageChecker(this.ledger.model, 1 + drift, () => this.timeline.now / MS);
    this.ledger.observers.push(this.#expiryChecker, this.#outageChecker);
    this.#trace = trace;
    this.machines = new Machines({
      timeline: this.timeline,
      rng: this.rng.fork(),
      drift,
      hardware,
      deliversStaleMessages,
      hidesRefusals,
      settings,
      onSend: (from, to, message) => this.#onSend(from, to, message),
      onArrival: (from, to, message) => this.#onArrival(from, to, message),
      events: this.#events,
    });
    this.machines.createInitialNodes(size);
    this.#messageChecker = new MessageChecker(id => this.nodes.find(node => node.id === id), this.ledger);
    this.invariants = new Invariants(this.ledger, this.nodes, this.#messageChecker);
  }

  get nodes(): readonly SimNode[] {
    return this.machines.nodes;
  }

  get violation(): Violation | undefined {
    return this.#violation;
  }

  get seconds(): number {
    return this.timeline.now / 1_000_000;
  }

  node(id: string): SimNode {
    return this.machines.node(id);
  }

  path(from: string, to: string): NetworkPath {
    return this.machines.path(from, to);
  }

  /** The running leader with the highest term. */
  get leader(): SimNode | undefined {
    const leaders = this.nodes.filter(node => node.raft?.state.role === 'leader');
    return leaders.sort((a, b) => (b.raft?.state.term ?? 0) - (a.raft?.state.term ?? 0))[0];
  }

  /** Whether there is a leader, and everything in its log is committed and applied everywhere. */
  get isConverged(): boolean {
    const { lastIndex } = this.ledger;
    if (this.leader?.raft?.state.log.last.index !== lastIndex) return false;
    return this.members.every(
      ({ raft }) => raft?.state.lastApplied === lastIndex && raft.state.log.last.index === lastIndex,
    );
  }

  /** The members of the committed configuration whose machines still exist. */
  get members(): readonly SimNode[] {
    const { nodes } = this.invariants.configuration;
    return this.nodes.filter(
      ({ id, isDecommissioned, isWiped }) => !isDecommissioned && !isWiped && Object.hasOwn(nodes, id),
    );
  }

  get description(): string {
    const states = this.nodes.map(({ id, raft, isDecommissioned, isWiped, isRunning }) => {
      if (isDecommissioned || isWiped) return `${id} is ${isDecommissioned ? 'decommissioned' : 'wiped'}`;
      if (raft === undefined) return `${id} ${isRunning ? 'waits' : 'is down'}`;
      const { role, term, commitIndex, lastApplied, log } = raft.state;
      return `${id} ${role} of term ${term}, log to ${log.last.index}, committed ${commitIndex}, applied ${lastApplied}`;
    });
    const { rev } = this.ledger.model;
    const lagging = this.watchers.filter(watcher => !watcher.isCaughtUp).map(watcher => watcher.description);
    const watchers = lagging.length === 0 ? '' : `; at revision ${rev}: ${lagging.join(', ')}`;
    const members = JSON.stringify(this.invariants.configuration);
    return `after ${this.seconds.toFixed(1)} s, ${this.ledger.lastIndex} committed, ${members}: ${states.join('; ')}${watchers}`;
  }

  /** Lets time pass. Returns false after a violation. */
  run(durationMs: number): boolean {
    this.runUntil(() => false, durationMs);
    return this.#violation === undefined;
  }

  /** Lets time pass until a condition holds. Returns false if that takes too long. */
  runUntil(condition: () => boolean, durationMs: number): boolean {
    const until = this.timeline.now + durationMs * MS;
    while (this.#violation === undefined) {
      if (condition()) return true;
      if (!this.#step(until)) return condition();
      // Stops a livelock, in which simulated time no longer advances.
      if (this.callbacks > MAX_CALLBACKS)
        this.fail(new Violation('no livelock', `${this.callbacks} callbacks`));
    }
    return false;
  }

  /** An exception outside of all nodes is a bug of the simulator. It is reported like a violation. */
  #step(until: number): boolean {
    try {
      return this.timeline.step(until);
    } catch (error) {
      this.fail(violationFromError('the simulator', error));
      return false;
    }
  }

  start(node: SimNode): void {
    if (node.isRunning || node.isDecommissioned) return;
    this.report(`${node.id} starts`);
    this.machines.closeConnectionsOf(node);
    this.beforeStart(node);
    try {
      startWithCompatibleBuild(node);
    } catch (error) {
      if (isDiskFault(node, error)) this.onFatal(node, error as Error);
      else this.fail(new Violation('a node can open its own data', `${node.id}: ${messageOf(error)}`));
    }
  }

  /** Kills a node's process. Its peers notice at once, since the kernel closes its sockets. */
  kill(node: SimNode): void {
    if (!node.isRunning) return;
    this.report(`${node.id} is killed`);
    node.kill();
    this.machines.closeConnectionsOf(node);
  }

  /** Unsynced data may be lost, and the other nodes notice only through timeouts. */
  losePower(node: SimNode): void {
    this.report(`${node.id} loses power`);
    node.losePower();
  }

  decommission(node: SimNode): void {
    this.report(`${node.id} is decommissioned`);
    node.losePower();
    node.isDecommissioned = true;
  }

  /** Replaces the disk of a machine. The node starts again with its id and without data. */
  wipe(node: SimNode): void {
    this.report(`${node.id} loses its disk`);
    this.kill(node);
    node.wipe();
    this.start(node);
  }

  pause(node: SimNode, durationMs: number): void {
    const { process } = node;
    if (process === undefined || process.loop.isPaused) return;
    this.report(`${node.id} is paused for ${durationMs} ms`);
    process.loop.pause();
    this.timeline.after(durationMs * MS, () => {
      this.report(`${node.id} resumes`);
      process.loop.resume();
    });
  }

  addClient(name: string, workload: Workload): void {
    const { history, tally } = this;
    const options = { ...this.#clientContext(), history, tally, name, ...workload };
    this.#clients.push(new SimClient(options).attempts);
  }

  addRandomClient(options: RandomClientOptions): void {
    this.#clients.push(new RandomClient(this.#clientContext(), options).attempts);
  }

  addAimingClient(options: AimingClientOptions): void {
    const client = new AimingClient(this.#clientContext(), options);
    this.activities.listeners.push(client);
    this.#clients.push(client.attempts);
  }

  addLeaseHolder(options: LeaseHolderOptions): void {
    this.#clients.push(new LeaseHolder(this.#clientContext(), options).attempts);
  }

  addWatchOpener(root: string): void {
    this.#clients.push(new WatchOpener(this.#clientContext(), root).attempts);
  }

  addResumingWatcher(): void {
    this.#clients.push(resumeIdleWatches(this.#clientContext()));
  }

  addAdministrator(): void {
    this.#administrator = new Administrator(this.#clientContext(), this.invariants);
    this.#clients.push(this.#administrator.attempts);
  }

  /** Checks from now on that leases expire in time. */
  checkLeaseExpiry(): void {
    this.#guard(() => this.#expiryChecker.check(this.leader));
    this.#outageChecker.observe(this.nodes);
    this.timeline.after(EXPIRY_CHECK_INTERVAL_MS * MS, () => this.checkLeaseExpiry());
  }

  /** Checks the counts, indexes and majorities of the nodes against their sources. Call it before they start. */
  checkDerivedState(): void {
    this.#derivedStateChecker = new DerivedStateChecker(this.ledger);
    this.activities.listeners.push(this.#derivedStateChecker);
    this.ledger.observers.push(new LeaseClosingChecker(this.ledger.model));
  }

  addRevokedUserClient(name: string): void {
    this.#clients.push(new RevokedUserClient(this.#clientContext(), name).attempts);
  }

  /** Adds a client that sends requests without ids on one connection. */
  addOrderedClient(name: string): void {
    const client = new OrderedClient({ ...this.#clientContext(), name, ledger: this.ledger });
    this.#clients.push(client);
    this.#orderedClients.push(client);
  }

  connect(node: SimNode): OrderedConnection {
    const name = `o${this.#orderedClients.length + 1}`;
    const connection = new OrderedConnection({ ...this.#clientContext(), name, ledger: this.ledger }, node);
    this.#orderedClients.push(connection);
    return connection;
  }

  addWatcher(name: string, prefix: string): SimWatcher {
    const { ledger } = this;
    const watcher = new SimWatcher({ ...this.#clientContext(), name, prefix, ledger });
    this.watchers.push(watcher);
    return watcher;
  }

  #clientContext(): ClientContext {
    const { timeline, nodes, replyChecker } = this;
    const guard = (checks: () => void) => this.#guard(checks);
    const trace = (text: () => string) => this.trace(text);
    const rewriteRequest = (request: Request) => this.rewriteRequest(request);
    const { model } = this.ledger;
    const isCurrent = ({ raft }: SimNode) => raft?.state.lastApplied === this.ledger.lastIndex;
    const rng = this.rng.fork();
    const targets = () => (this.#usesOnlyMembers && this.members.length > 0 ? this.members : nodes);
    return { timeline, nodes, targets, model, replyChecker, isCurrent, guard, trace, rewriteRequest, rng };
  }

  /** Keeps single requests and watchers away from the machines that have left the cluster, which may be nearly all. */
  restrictClientsToMembers(): void {
    this.#usesOnlyMembers = true;
    for (const watcher of this.watchers) watcher.restrictTo(() => this.members);
  }

  stopClients(): void {
    for (const client of this.#clients) client.stop();
  }

  finishClients(): void {
    for (const client of this.#clients) client.abandonPending();
  }

  /** Sends a request to a node, checks the reply, and passes it on. With a login, the request comes from that user. */
  request(
    node: SimNode,
    request: Request,
    onReply: (outcome: Outcome) => void = () => {},
    login?: number,
  ): void {
    const { minRev } = this.replyChecker;
    const sentAt = this.timeline.now;
    const checkAndReply = (outcome: Outcome) => {
      this.trace(() => `${node.id} replies to ${request.op}: ${JSON.stringify(outcome)}`);
      this.#guard(() =>
        this.replyChecker.markSeen(this.replyChecker.checkReply(node.id, request, outcome, minRev, sentAt)),
      );
      onReply(outcome);
    };
    node.request(request, checkAndReply, undefined, login);
  }

  runFinalChecks(): void {
    this.#guard(() => {
      this.invariants.checkAllDurable();
      for (const { id, raft, replica } of this.nodes) {
        const isCaughtUp = replica !== undefined && raft?.state.lastApplied === this.ledger.lastIndex;
        if (isCaughtUp) checkState(id, replica.store, this.ledger.model);
      }
      for (const client of this.#orderedClients) client.check();
      this.searchSteps = this.history.check(this.ledger);
    });
  }

  report(text: string, isViolation = false): void {
    this.trace(() => text);
    this.onReport(text, isViolation);
  }

  trace(text: () => string): void {
    this.#trace?.(`${this.seconds.toFixed(6).padStart(10)} ${text()}`);
  }

  fail(violation: Violation): void {
    if (this.#violation !== undefined) return;
    this.#violation = violation;
    this.report(`VIOLATED: ${violation.message}`, true);
  }

  #guard(checks: () => void): void {
    if (this.#violation !== undefined) return;
    try {
      checks();
    } catch (error) {
      this.fail(error instanceof Violation ? error : violationFromError('a check', error));
    }
  }

  readonly #events: NodeEvents = {
    onStart: node => {
      this.#expiryChecker.onStart(node);
      this.#guard(() => this.invariants.check(node));
    },
    onCoreCreated: (raft, { electionTicks }) => {
      if (this.#derivedStateChecker !== undefined)
        checkQuorums(raft, { ledger: this.ledger, electionTicks, guard: checks => this.#guard(checks) });
    },
    onRequest: request => this.#expiryChecker.onRequest(request),
    onReply: (node, request, outcome) =>
      this.#guard(() => this.#expiryChecker.onReply(node, request, outcome)),
    afterCallback: node => {
      this.callbacks += 1;
      this.#guard(() => {
        this.invariants.check(node);
        this.activities.afterCallback(node);
        this.#derivedStateChecker?.afterCallback(node);
      });
      this.#administrator?.afterCallback(node);
    },
    onThrow: (node, error) => {
      // An uncaught exception terminates the process.
      if (errorCodeOf(error) === 'EIO') this.onFatal(node, error as Error);
      else if ((error as Error).name === 'Outdated') this.onOutdated(node, error as OutdatedVersionError);
      else this.fail(error instanceof Violation ? error : violationFromError(node.id, error));
    },
    onFatal: (node, error) => {
      this.report(`${node.id} stopped: ${error.message}`);
      this.onFatal(node, error);
    },
    onDurable: node =>
      this.trace(() => `${node.id} has on disk: term ${node.durable.term}, log to ${node.durable.last}`),
  };

  #onSend(from: string, to: string, message: NodeMessage): void {
    this.#guard(() => this.#messageChecker.checkMessage(this.node(from), to, message));
    this.onSent(from, to, message);
    this.trace(() => `${from} -> ${to} ${describe(message)}`);
  }

  #onArrival(from: string, to: string, message: NodeMessage): boolean {
    if (!this.filter(from, to, message)) return false;
    if (message.type === 'forward') this.#expiryChecker.onRequest(message.request);
    this.trace(() => `${to} <- ${from} ${describe(message)}`);
    return true;
  }
}

/** Whether an injected fault explains a failed start. Completing a snapshot installation, for example, needs space. */
function isDiskFault({ disk }: SimNode, error: unknown): boolean {
  if (errorCodeOf(error) === 'EIO' || errorCodeOf(error) === 'ENOSPC') return true;
  return Number.isFinite(disk.freeBytes) && (error as DataDirectoryError).problem === 'full';
}

/** Starts a node, and switches it to the next version if that version wrote its data directory. */
function startWithCompatibleBuild(node: SimNode): void {
  try {
    node.start();
  } catch (error) {
    if ((error as DataDirectoryError).problem !== 'future' || node.build !== CURRENT_BUILD) throw error;
    node.build = nextBuild();
    node.start();
  }
}

function describe(message: NodeMessage): string {
  if (message.type !== 'append') return JSON.stringify(message);
  const { entries, stored: _, ...head } = message;
  return `${JSON.stringify(head)} + ${entries.length} entries`;
}
