/** A `ReplicaContext` whose Raft state, clock and ports a test sets by hand, to test one component of a replica. */

import { encodeProposal } from '../../../server/disk/record.ts';
import { Headroom } from '../../../server/memory/headroom.ts';
import { Ledger } from '../../../server/memory/ledger.ts';
import type { Responder } from '../../../server/ports/requests.ts';
import type { ReplicaContext } from '../../../server/replica/context.ts';
import { Scheduler } from '../../../server/replica/scheduler.ts';
import { type Command, type LevelHold, MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { apply } from '../../../server/state/commands.ts';
import { Store } from '../../../server/state/store.ts';
import { SimHeap } from '../../../sim/world/sim-heap.ts';
import type { Clock, Timer } from '../../../src/ports/clock.ts';
import { type Configuration, configurationOf, quorumOf } from '../../../src/raft/configuration.ts';
import type { ChangeBlocker } from '../../../src/raft/core.ts';
import type { Entry, Proposal } from '../../../src/raft/log.ts';
import { Progress } from '../../../src/raft/progress.ts';
import type { Role } from '../../../src/raft/state.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { type ResponderFields, responderOf } from '../../shared/responders.ts';

// biome-ignore lint/suspicious/noExplicitAny: a test says what it expects of each field
export type Fields = Readonly<Record<string, any>>;

export const LEADER_TIMEOUT_MS = 2_000;
export const NODES = { n1: 'n1:1', n2: 'n2:1', n3: 'n3:1' };
/** The logins that `turnAccessControlOn` creates. Ann has no permissions. */
export const [ANN, ROOT] = [1, 2];

export class ManualClock implements Clock {
  time = 0;
  /** Milliseconds that each clock reading takes. */
  cost = 0;
  readonly due: (() => void)[] = [];
  readonly timers = new Set<{ at: number; readonly run: () => void }>();

  date(): number {
    return 1_000_000 + this.time;
  }

  now(): number {
    this.time += this.cost;
    return this.time;
  }

  soon(run: () => void): void {
    this.due.push(run);
  }

  sendSoon(run: () => void): void {
    this.due.push(run);
  }

  after(milliseconds: number, run: () => void): Timer {
    const timer = { at: this.time + milliseconds, run };
    this.timers.add(timer);
    return { stop: () => this.timers.delete(timer) };
  }

  every(milliseconds: number, run: () => void): Timer {
    const repeat = () => {
      timer = this.after(milliseconds, repeat);
      run();
    };
    let timer = this.after(milliseconds, repeat);
    return { stop: () => timer.stop() };
  }

  /** Runs one iteration of the event loop. */
  step(): void {
    for (const run of this.due.splice(0)) run();
  }

  /** Runs the event loop until it is idle, and returns the number of iterations. */
  run(): number {
    let iterations = 0;
    for (; this.due.length > 0; iterations += 1) this.step();
    return iterations;
  }

  advance(milliseconds: number): void {
    const end = this.time + milliseconds;
    for (;;) {
      this.run();
      const [next] = [...this.timers].sort((a, b) => a.at - b.at);
      if (next === undefined || next.at > end) break;
      this.timers.delete(next);
      this.time = Math.max(this.time, next.at);
      next.run();
    }
    this.time = Math.max(this.time, end);
  }
}

/** A responder that records its outcomes. */
export class Call implements Responder {
  declare readonly deadline: number;
  declare readonly origin: Responder['origin'];
  declare login: number | undefined;
  declare certificateName: string | undefined;
  readonly outcomes: Outcome[] = [];

  constructor(fields: ResponderFields = {}) {
    Object.assign(this, responderOf({ reply: this.reply, ...fields }));
  }

  readonly reply = (outcome: Outcome, onSent?: () => void): void => {
    this.outcomes.push(outcome);
    onSent?.();
  };

  /** `pending`, `ok` or an error code. Several replies are joined, so that a test notices a second one. */
  get result(): string {
    return this.outcomes.map(outcome => (outcome.ok ? 'ok' : outcome.error.code)).join() || 'pending';
  }

  /** The fields of the reply, or of its error. */
  get fields(): Fields {
    const [outcome] = this.outcomes;
    return outcome?.ok === false ? outcome.error : (outcome ?? {});
  }
}

/** n1, by default the leader of three voters in term 2, with ten entries that are all applied. */
export class FakeNode {
  readonly clock = new ManualClock();
  readonly scheduler = new Scheduler(this.clock);
  readonly store = new Store();
  readonly state = {
    id: 'n1',
    role: 'leader' as Role,
    leader: 'n1' as string | null,
    term: 2,
    transfer: undefined as object | undefined,
    hasQuorum: true,
    isFull: false,
    isApplying: false,
    isVoteDurable: true,
    termStartIndex: 5,
    commitIndex: 10,
    durableIndex: 10,
    applyingIndex: 10,
    lastApplied: 10,
    snapshot: { index: 0, term: 0 },
    log: {
      base: { index: 0, term: 0 },
      last: { index: 10, term: 2 },
      firstCachedIndex: 1,
      termAt: () => 2,
      cachedLength: 0,
      cachedBytes: 0,
      shrinkCache: () => {},
    },
    configuration: configurationOf({ nodes: NODES, voters: ['n1', 'n2', 'n3'], origin: 'first' }),
    committedConfiguration: configurationOf({ nodes: NODES, voters: ['n1', 'n2', 'n3'], origin: 'first' }),
    configurations: [],
    progress: new Map(['n2', 'n3'].map(id => [id, Object.assign(new Progress(11), { matchIndex: 10 })])),
    configurationAt(): Configuration {
      return this.configuration;
    },
    get quorum() {
      return quorumOf(this.configuration);
    },
    get peers() {
      return Object.keys(this.configuration.nodes).filter(id => id !== this.id);
    },
  };
  /** What the component has asked of the core. */
  readonly proposed: Entry[] = [];
  readonly readIds: number[] = [];
  readonly transfers: string[] = [];
  readonly changes: { to: Configuration; force: boolean }[] = [];
  readonly core = {
    state: this.state,
    propose: (proposals: readonly Proposal[]): number => {
      const { log, term } = this.state;
      const first = log.last.index + 1;
      for (const proposal of proposals) {
        log.last = { index: log.last.index + 1, term };
        this.proposed.push({ ...proposal, ...log.last });
      }
      return first;
    },
    heartbeats: { round: 0, requestReadIndex: (id: number) => this.readIds.push(id) },
    election: {
      transferLeadership: (to: string) => {
        this.transfers.push(to);
        this.state.transfer = { to };
      },
    },
    membership: {
      isRemoved: false,
      mayCampaign: true,
      changeBlocker: undefined as ChangeBlocker | undefined,
      laggingVoters: undefined as string[] | undefined,
      isOrWasMember: (id: string) => id === 'former',
      proposeChange: (to: Configuration, force: boolean) => this.changes.push({ to, force }),
      cancelChange: () => this.changes.pop(),
    },
  };
  readonly storage = { isFull: false, encode: encodeProposal };
  readonly disconnected = new Set<string>();
  readonly transport = { isUp: (id: string) => !this.disconnected.has(id) };
  readonly heap = new SimHeap();
  readonly ledger: Ledger;
  readonly memory: Headroom;
  readonly levels: Record<string, number | undefined> = { n2: MAX_FEATURE_LEVEL, n3: MAX_FEATURE_LEVEL };
  readonly levelOf = (id: string): number | undefined => this.levels[id];
  readonly priorityOf = (): number => 0;
  readonly absent = new Set<string>();
  readonly isAbsent = (id: string): boolean => this.absent.has(id);
  hold: LevelHold | undefined;
  readonly holds = {
    latest: () => this.hold,
    hold: (level: number) => {
      if (!this.storage.isFull) this.hold = { level } as LevelHold;
      return !this.storage.isFull;
    },
  };
  leaderTimeout = LEADER_TIMEOUT_MS;
  hasHeartbeats = true;
  #isCycleScheduled = false;
  readonly scheduleReadyCycle = (): void => {
    this.#isCycleScheduled = true;
  };

  constructor(level = MAX_FEATURE_LEVEL, limits: ConstructorParameters<typeof Ledger>[1] = {}) {
    this.ledger = new Ledger(this.heap, limits);
    this.memory = new Headroom(this.ledger);
    this.store.raiseFeatureLevel(level);
  }

  get context(): ReplicaContext {
    return this as unknown as ReplicaContext;
  }

  /** Whether a Ready cycle was scheduled since the last call. */
  takeCycle(): boolean {
    const wasScheduled = this.#isCycleScheduled;
    this.#isCycleScheduled = false;
    return wasScheduled;
  }

  follow(leader: string | null, term = this.state.term): void {
    Object.assign(this.state, { role: 'follower', leader, term, transfer: undefined });
  }

  lead(term = this.state.term + 1): void {
    Object.assign(this.state, { role: 'leader', leader: 'n1', term });
  }

  /** Sets and commits the configuration. */
  configure(fields: Partial<Parameters<typeof configurationOf>[0]>): void {
    this.state.configuration = configurationOf({ ...this.state.configuration, ...fields });
    this.state.committedConfiguration = this.state.configuration;
  }

  setProgress(id: string, fields: Partial<Progress>): void {
    this.state.progress.set(id, Object.assign(this.state.progress.get(id) ?? new Progress(1), fields));
  }

  apply(...commands: object[]): void {
    for (const command of commands) {
      const outcome = apply(this.store, command as Command);
      if (!outcome.ok) throw new Error(outcome.error.message);
    }
  }

  turnAccessControlOn(): void {
    this.apply(
      { op: 'set-user', user: 'ann' },
      { op: 'set-user', user: 'root', hash: 'h', all: true },
      { op: 'access', on: true, by: 0 },
    );
  }
}
