import { codeOf, type DataError } from '../src/disk/disk-errors.ts';
import type { HistoryBounds } from '../src/state/history.ts';
import type { NodeMessage } from '../src/peers/codec.ts';
import type { Timing } from '../src/raft/core.ts';
import type { CompactionLimits } from '../src/replica/compaction.ts';
import type { Request } from '../src/wire/ops.ts';
import type { Outcome } from '../src/wire/reply.ts';
import { Answers } from './answers.ts';
import { AppClient } from './app-client.ts';
import type { Attempts, Surroundings } from './attempt.ts';
import { Dice } from './core/dice.ts';
import { Timeline } from './core/timeline.ts';
import { MS } from './event-loop.ts';
import { History, type Tally } from './history.ts';
import { Invariants } from './invariants.ts';
import { LeavingUser } from './leaving-user.ts';
import { Ledger } from './ledger.ts';
import { Machines } from './machines.ts';
import { OrderedClient, OrderedConnection } from './ordered-client.ts';
import { nextVersion, THIS_VERSION } from './programs.ts';
import { Promises } from './promises.ts';
import { RandomClient, type RandomClientOptions } from './random-client.ts';
import { checkState } from './same-state.ts';
import { type Habits, SimClient, type SimClientOptions } from './sim-client.ts';
import type { NodeEvents, SimNode } from './sim-node.ts';
import type { SimRoad } from './sim-road.ts';
import { SimWatcher } from './sim-watcher.ts';
import { messageOf, thrownAt, Violation } from './violation.ts';

export interface WorldOptions {
  readonly seed: number;
  readonly size: number;
  /** The most by which the clock of a node is too fast or too slow, as a fraction. */
  readonly drift?: number;
  readonly isHaunted?: boolean;
  readonly segmentBytes?: number;
  readonly voteFileBytes?: number;
  /** When logs are compacted; almost never by default. */
  readonly limits?: CompactionLimits | undefined;
  /** The history that nodes keep for watches; everything by default. */
  readonly history?: HistoryBounds | undefined;
  /** The times for heartbeats and elections; those of production by default. */
  readonly timing?: Timing | undefined;
  /** Receives every line of the trace. */
  readonly trace?: ((line: string) => void) | undefined;
}

/** The most callbacks of all nodes in one run. The busiest runs need a tenth of them. */
const MOST_TURNS = 2_000_000;

/** Decides whether a message arrives. */
export type Filter = (from: string, to: string, message: NodeMessage) => boolean;

/**
 * A simulated cluster. Its nodes run the complete production code. Their disks, network, clocks and clients are simulated.
 * The same seed always gives the same history. All rules are checked while it runs.
 */
export class World {
  readonly timeline = new Timeline();
  readonly dice: Dice;
  readonly machines: Machines;
  readonly ledger: Ledger;
  readonly answers: Answers;
  readonly invariants: Invariants;
  readonly history = new History();
  readonly tally: Tally = { done: 0, conflict: 0, unknown: 0, refused: 0, stale: 0 };
  /** Callbacks that the nodes have run. */
  turns = 0;
  /** The steps that the linearizability checker needed at the end. */
  searched = 0;
  /** Messages arrive only if this returns true. */
  filter: Filter = () => true;
  /** Called when the disk of a node fails. The node stops at the end of the callback. */
  onFatal: (node: SimNode, error: Error) => void = (node, error) => {
    this.fail(new Violation('no disk fails by itself', `${node.id}: ${error.message}`));
  };
  /** Called when a node stops because its version does not know an entry. */
  onOutdated: (node: SimNode, error: Error) => void = (node, error) => {
    this.fail(
      new Violation('no member gets an entry that its version does not know', `${node.id}: ${error.message}`),
    );
  };
  /** Receives the faults and other events of the world. */
  onReport: (text: string) => void = () => {};
  /** Called for every message when it leaves. */
  onSent: (from: string, to: string, message: NodeMessage) => void = () => {};
  /** Called for each node before it starts. */
  beforeStart: (node: SimNode) => void = () => {};
  /** Changes a client's request before it is sent. */
  asSent: (request: Request) => Request = request => request;
  readonly #promises: Promises;
  #violation: Violation | undefined;
  readonly watchers: SimWatcher[] = [];
  readonly #clients: (Attempts | OrderedClient)[] = [];
  readonly #inOrder: (OrderedClient | OrderedConnection)[] = [];
  readonly #trace: ((line: string) => void) | undefined;

  constructor({
    seed,
    size,
    drift = 0,
    isHaunted = false,
    segmentBytes,
    voteFileBytes,
    limits,
    history,
    timing,
    trace,
  }: WorldOptions) {
    this.dice = new Dice(seed);
    this.ledger = new Ledger({ now: () => this.timeline.now, fastest: 1 + drift });
    this.answers = new Answers(this.ledger);
    this.#trace = trace;
    this.machines = new Machines({
      timeline: this.timeline,
      dice: this.dice.fork(),
      drift,
      isHaunted,
      segmentBytes: segmentBytes ?? 16_384,
      voteFileBytes: voteFileBytes ?? 512,
      limits,
      history,
      timing,
      onSend: (from, to, message) => this.#sends(from, to, message),
      onArrival: (from, to, message) => this.#arrives(from, to, message),
      events: this.#events,
    });
    this.machines.found(size);
    this.#promises = new Promises(id => this.nodes.find(node => node.id === id), this.ledger);
    this.invariants = new Invariants(this.ledger, this.nodes, this.#promises);
  }

  get nodes(): readonly SimNode[] {
    return this.machines.nodes;
  }

  get violation(): Violation | undefined {
    return this.#violation;
  }

  /** The simulated time in seconds. */
  get seconds(): number {
    return this.timeline.now / 1_000_000;
  }

  node(id: string): SimNode {
    return this.machines.node(id);
  }

  /** The road from one machine to another. */
  road(from: string, to: string): SimRoad {
    return this.machines.network.road(from, to);
  }

  /** The running leader with the highest term. */
  get leader(): SimNode | undefined {
    const leaders = this.nodes.filter(node => node.raft?.state.role === 'leader');
    return leaders.sort((a, b) => (b.raft?.state.term ?? 0) - (a.raft?.state.term ?? 0))[0];
  }

  /** Whether there is a leader, and everything in its log is committed and applied everywhere. */
  get isLevel(): boolean {
    const { last } = this.ledger;
    if (this.leader?.raft?.state.log.last.index !== last) return false;
    return this.members.every(
      ({ raft }) => raft?.state.applied === last && raft.state.log.last.index === last,
    );
  }

  /** The committed members that still exist. */
  get members(): readonly SimNode[] {
    const { nodes } = this.invariants.configuration;
    return this.nodes.filter(({ id, isGone, isLost }) => !isGone && !isLost && Object.hasOwn(nodes, id));
  }

  /** Describes the state of the cluster. */
  get description(): string {
    const states = this.nodes.map(({ id, raft, isGone, isLost, isRunning }) => {
      if (isGone || isLost) return `${id} is ${isGone ? 'gone' : 'another'}`;
      if (raft === undefined) return `${id} ${isRunning ? 'waits' : 'is down'}`;
      const { role, term, commit, applied, log } = raft.state;
      return `${id} ${role} of term ${term}, log to ${log.last.index}, committed ${commit}, applied ${applied}`;
    });
    const { rev } = this.ledger.model;
    const behind = this.watchers.filter(({ isLevel }) => !isLevel).map(watcher => watcher.description);
    const watchers = behind.length === 0 ? '' : `; at revision ${rev}: ${behind.join(', ')}`;
    const members = JSON.stringify(this.invariants.configuration);
    return `after ${this.seconds.toFixed(1)} s, ${this.ledger.last} committed, ${members}: ${states.join('; ')}${watchers}`;
  }

  /** Lets time pass. Returns false after a violation. */
  run(milliseconds: number): boolean {
    const until = this.timeline.now + milliseconds * MS;
    while (this.#violation === undefined && this.#step(until)) this.#checkTurns();
    return this.#violation === undefined;
  }

  /** Lets time pass until a condition holds. Returns false if that takes too long. */
  runUntil(condition: () => boolean, milliseconds: number): boolean {
    const until = this.timeline.now + milliseconds * MS;
    while (this.#violation === undefined) {
      if (condition()) return true;
      if (!this.#step(until)) return condition();
      this.#checkTurns();
    }
    return false;
  }

  /** An exception outside of all nodes is a bug of the simulator. It is reported like a violation. */
  #step(until: number): boolean {
    try {
      return this.timeline.step(until);
    } catch (error) {
      this.fail(thrownAt('the simulator', error));
      return false;
    }
  }

  /** Stops a run in which nodes keep each other busy without end, so that time does not pass. */
  #checkTurns(): void {
    if (this.turns > MOST_TURNS)
      this.fail(new Violation('nodes do not keep each other busy without end', `${this.turns} callbacks`));
  }

  start(node: SimNode): void {
    if (node.isRunning || node.isGone) return;
    this.report(`${node.id} starts`);
    this.machines.network.leave(node);
    this.beforeStart(node);
    try {
      startOn(node);
    } catch (error) {
      if (codeOf(error) === 'EIO' || codeOf(error) === 'ENOSPC') this.onFatal(node, error as Error);
      else this.fail(new Violation('a node can open its own data', `${node.id}: ${messageOf(error)}`));
    }
  }

  /** Kills a process. The other nodes notice at once, since the system closes its sockets. */
  kill(node: SimNode): void {
    if (!node.isRunning) return;
    this.report(`${node.id} is killed`);
    node.kill();
    this.machines.network.leave(node);
  }

  /** Cuts the power of a machine. Unsynced data may be lost, and the other nodes only notice the silence. */
  losePower(node: SimNode): void {
    this.report(`${node.id} loses power`);
    node.losePower();
  }

  /** Removes a machine for ever. */
  turnOff(node: SimNode): void {
    this.report(`${node.id} is turned off for good`);
    node.losePower();
    node.isGone = true;
  }

  /** Replaces the disk of a machine. The node starts again with its id and without data. */
  wipe(node: SimNode): void {
    this.report(`${node.id} loses its disk`);
    this.kill(node);
    node.wipe();
    this.start(node);
  }

  pause(node: SimNode, milliseconds: number): void {
    const { process } = node;
    if (process === undefined || process.loop.isPaused) return;
    this.report(`${node.id} is paused for ${milliseconds} ms`);
    process.loop.pause();
    this.timeline.after(milliseconds * MS, () => {
      this.report(`${node.id} goes on`);
      process.loop.resume();
    });
  }

  addClient(name: string, habits: Habits): void {
    this.#clients.push(new SimClient(this.#clientOptions(name, habits)).attempts);
  }

  /** Adds a client with a session, leases and transactions. */
  addApplication(name: string, habits: Habits): void {
    this.#clients.push(new AppClient(this.#clientOptions(name, habits)).attempts);
  }

  /** Adds a client that sends every kind of request. */
  addRandomClient(options: RandomClientOptions): void {
    this.#clients.push(new RandomClient(this.#surroundings(), this.ledger.model, options).attempts);
  }

  /** Adds a user who is removed while changes are pending. */
  addLeavingUser(name: string): void {
    this.#clients.push(new LeavingUser(this.#surroundings(), name).attempts);
  }

  /** Adds a client that sends requests without ids on one connection. */
  addOrderedClient(name: string): void {
    const client = new OrderedClient({ ...this.#surroundings(), name, ledger: this.ledger });
    this.#clients.push(client);
    this.#inOrder.push(client);
  }

  /** Opens a connection for requests without ids. */
  connect(node: SimNode): OrderedConnection {
    const name = `o${this.#inOrder.length + 1}`;
    const connection = new OrderedConnection({ ...this.#surroundings(), name, ledger: this.ledger }, node);
    this.#inOrder.push(connection);
    return connection;
  }

  addWatcher(name: string, prefix: string): SimWatcher {
    const { ledger } = this;
    const watcher = new SimWatcher({ ...this.#surroundings(), name, prefix, ledger });
    this.watchers.push(watcher);
    return watcher;
  }

  #clientOptions(name: string, habits: Habits): SimClientOptions {
    const { history, tally } = this;
    return { ...this.#surroundings(), history, tally, name, ...habits };
  }

  #surroundings(): Surroundings {
    const { timeline, nodes, answers } = this;
    const guard = (checks: () => void) => this.#guard(checks);
    const trace = (text: () => string) => this.tell(text);
    const asSent = (request: Request) => this.asSent(request);
    return { timeline, nodes, answers, guard, trace, asSent, dice: this.dice.fork() };
  }

  stopClients(): void {
    for (const client of this.#clients) client.stop();
  }

  finishClients(): void {
    for (const client of this.#clients) client.finish();
  }

  /** Sends a request to a node, checks the reply, and passes it on. With a login, the request comes from that user. */
  ask(node: SimNode, request: Request, answer: (outcome: Outcome) => void = () => {}, login?: number): void {
    const { floor } = this.answers;
    const answered = (outcome: Outcome) => {
      this.tell(() => `${node.id} answers ${request.op}: ${JSON.stringify(outcome)}`);
      this.#guard(() => this.answers.show(this.answers.judge(node.id, request, outcome, floor)));
      answer(outcome);
    };
    node.request(request, answered, undefined, login);
  }

  /** The checks at the end of a run. */
  finalChecks(): void {
    this.#guard(() => {
      this.invariants.checkAllDurable();
      for (const { id, raft, replica } of this.nodes) {
        const isCaughtUp = replica !== undefined && raft?.state.applied === this.ledger.last;
        if (isCaughtUp) checkState(id, replica.store, this.ledger.model);
      }
      for (const client of this.#inOrder) client.check();
      this.searched = this.history.check(this.ledger);
    });
  }

  /** Reports a fault or another event. */
  report(text: string): void {
    this.tell(() => text);
    this.onReport(text);
  }

  /** Adds a line to the trace. */
  tell(text: () => string): void {
    this.#trace?.(`${this.seconds.toFixed(6).padStart(10)} ${text()}`);
  }

  fail(violation: Violation): void {
    if (this.#violation !== undefined) return;
    this.#violation = violation;
    this.report(`VIOLATED: ${violation.message}`);
  }

  #guard(checks: () => void): void {
    if (this.#violation !== undefined) return;
    try {
      checks();
    } catch (error) {
      this.fail(error instanceof Violation ? error : thrownAt('a check', error));
    }
  }

  readonly #events: NodeEvents = {
    onBegin: node => this.#guard(() => this.invariants.check(node)),
    onRan: node => {
      this.turns += 1;
      this.#guard(() => this.invariants.check(node));
    },
    onThrow: (node, error) => {
      // An exception that is not caught ends the process.
      if (codeOf(error) === 'EIO') this.onFatal(node, error as Error);
      else if ((error as Error).name === 'Outdated') this.onOutdated(node, error as Error);
      else this.fail(error instanceof Violation ? error : thrownAt(node.id, error));
    },
    onFatal: (node, error) => {
      this.report(`${node.id} cannot go on: ${error.message}`);
      this.onFatal(node, error);
    },
    onDurable: node =>
      this.tell(() => `${node.id} has on disk: term ${node.durable.term}, log to ${node.durable.last}`),
  };

  #sends(from: string, to: string, message: NodeMessage): void {
    this.#guard(() => this.#promises.judge(this.node(from), to, message));
    this.onSent(from, to, message);
    this.tell(() => `${from} -> ${to} ${describe(message)}`);
  }

  #arrives(from: string, to: string, message: NodeMessage): boolean {
    if (!this.filter(from, to, message)) return false;
    this.tell(() => `${to} <- ${from} ${describe(message)}`);
    return true;
  }
}

/** Starts a node. If its data is from the next version, it starts with that version. */
function startOn(node: SimNode): void {
  try {
    node.start();
  } catch (error) {
    if ((error as DataError).problem !== 'future' || node.program !== THIS_VERSION) throw error;
    node.program = nextVersion();
    node.start();
  }
}

function describe(message: NodeMessage): string {
  if (message.type !== 'append') return JSON.stringify(message);
  const { entries, stored: _, ...head } = message;
  return `${JSON.stringify(head)} + ${entries.length} entries`;
}
