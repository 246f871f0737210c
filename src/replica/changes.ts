import { diskFull } from '../disk/disk-errors.ts';
import {
  type Command,
  isCommand,
  LEVEL,
  levelOf,
  loginField,
  Outdated,
  unknownIn,
} from '../state/command-levels.ts';
import { apply, applySlowly, needsTime } from '../state/commands.ts';
import type { Work } from '../state/store.ts';
import type { Forwarding } from '../peers/forwarding.ts';
import { type Clock, TIME_SLICE } from '../ports/clock.ts';
import type { Pipeline, Responder } from '../ports/requests.ts';
import type { Core } from '../raft/core.ts';
import type { Entry, Proposal } from '../raft/log.ts';
import type { State } from '../raft/state.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import { IndexedQueue } from '../wire/indexed-queue.ts';
import type { ChangeRequest } from '../wire/ops.ts';
import { failed, type Outcome } from '../wire/reply.ts';
import { entryOf } from '../wire/text.ts';
import type { ClusterLevel } from './cluster-level.ts';
import type { ClusterTime } from './cluster-time.ts';
import type { ReplicaContext } from './context.ts';
import { fullMemory, isMemoryFull, needsMemory } from './full-memory.ts';
import {
  isHopeless,
  leaderOf,
  noLeader,
  noQuorum,
  notLeader,
  shuttingDown,
  untilOf,
  type Waiting,
} from './leadership.ts';

/** Bytes of uncommitted changes that a leader accepts, unless its heap is small. */
const MOST_UNCOMMITTED = 67_108_864;
/** Steps that a long command may take in one turn. */
const MOST_STEPS = 16;

/** A change that this node has appended to its log as the leader of `term`. */
interface Proposed extends Omit<Waiting<ChangeRequest>, 'request'> {
  readonly term: number;
  readonly size: number;
}

/**
 * The changes of one pipeline that were forwarded to the leader of one term, and those that wait for their answers.
 */
interface Series {
  leader: string | null;
  term: number;
  /** Forwarded changes without an answer. */
  unanswered: number;
  /** Changes since `unanswered` was last 0. Each gets this number as its place. */
  joined: number;
  /** Changes that the leader refused, or that came after the leader had changed, with their places in the series. */
  readonly held: { readonly place: number; readonly waiting: Waiting<ChangeRequest> }[];
}

type Context = Pick<
  ReplicaContext,
  'store' | 'core' | 'state' | 'storage' | 'clock' | 'memory' | 'leaderTimeout' | 'scheduleTurn'
>;

/**
 * The changes that are under way. The leader appends them to its log, and answers when their entries are applied.
 * Other nodes forward them to the leader, and keep them while there is none.
 *
 * The changes of a pipeline take effect in the order in which they were sent, even if the leader changes. The rule:
 * changes for the same leader in the same term are forwarded without waiting. A change for another leader or term
 * waits until all before it are answered. Changes that a leader has refused are sent again, in their order, when it
 * has answered all of them.
 *
 * This is correct because a leader accepts forwarded changes in order, and only for the term for which they were
 * sent. So if it refuses one, it has accepted none behind it. And when an entry is replaced in the log, all entries
 * behind it are replaced, too.
 */
export class Changes {
  readonly #context: Context;
  readonly #core: Core;
  readonly #state: State;
  readonly #clock: Clock;
  readonly #forwarding: Forwarding;
  readonly #time: ClusterTime;
  readonly #level: ClusterLevel;
  /** Changes that go into the log in this turn. */
  #due: Waiting<ChangeRequest>[] = [];
  /** Changes that wait until a leader is known, or until it accepts changes again. */
  #leaderless: Waiting<ChangeRequest>[] = [];
  readonly #series = new WeakMap<Pipeline, Series>();
  /** Forwarded changes without an answer, in all pipelines. */
  #unanswered = 0;
  /** The series in which changes wait. */
  readonly #waiting = new Set<Series>();
  readonly #proposed = new IndexedQueue<Proposed>();
  #uncommitted = 0;
  readonly #mostUncommitted: number;
  /** The result of `isMemoryFull` at the last sweep. To ask all nodes again for each change would take too long. */
  #isMemoryFull = false;
  /** The command that is being applied, while it takes more than one turn. */
  #longCommand: Work<Outcome> | undefined;

  constructor(context: Context, forwarding: Forwarding, time: ClusterTime, level: ClusterLevel) {
    this.#context = context;
    this.#core = context.core;
    this.#state = context.state;
    this.#clock = context.clock;
    this.#forwarding = forwarding;
    this.#time = time;
    this.#level = level;
    this.#mostUncommitted = context.memory.bounded(MOST_UNCOMMITTED);
  }

  /** Takes a change from a client, or one that another node has forwarded. */
  submit(request: ChangeRequest, responder: Responder): void {
    if (request.op === 'set-user' && request.password !== undefined) {
      const words = 'a password is hashed by the node that a client talks to, and never forwarded';
      responder.answer(failed(failure('BAD_REQUEST', words, { field: 'password' })));
      return;
    }
    const until = untilOf(responder, this.#clock.now(), this.#context.leaderTimeout);
    const waiting = { request, responder, until };
    const series = this.#unanswered === 0 ? undefined : this.#seriesOf(responder);
    if (series === undefined || this.#mayFollow(series)) this.#direct(waiting);
    else this.#hold(series, this.#join(series), waiting);
  }

  #seriesOf({ pipeline }: Responder): Series | undefined {
    return pipeline === undefined ? undefined : this.#series.get(pipeline);
  }

  /** Whether the next change of a pipeline can be sent on, although earlier ones are not answered yet. */
  #mayFollow({ unanswered, held, leader, term }: Series): boolean {
    const state = this.#state;
    return unanswered === 0 || (held.length === 0 && leader === state.leader && term === state.term);
  }

  #join(series: Series): number {
    series.joined += 1;
    return series.joined;
  }

  #hold(series: Series, place: number, waiting: Waiting<ChangeRequest>): void {
    series.held.push({ place, waiting });
    this.#waiting.add(series);
  }

  /** Appends a change to the log if this node leads, or else forwards it to the leader, or lets it wait for one. */
  #direct(waiting: Waiting<ChangeRequest>): void {
    const { request, responder } = waiting;
    const state = this.#state;
    const { role, leader, transfer } = state;
    const leads = role === 'leader' && (responder.term ?? state.term) === state.term;
    const isBehindOthers = this.#leaderless.length > 0 && (request.forward !== false || role === 'leader');
    if (isBehindOthers || (leads && transfer !== undefined)) this.#leaderless.push(waiting);
    else if (leads) this.#accept(waiting);
    else if (request.forward === false) responder.answer(failed(notLeader(leaderOf(state))));
    else if (leader !== null) this.#forward(waiting, leader);
    else if (isHopeless(this.#core, waiting, this.#clock.now()))
      responder.answer(failed(noLeader(this.#core)));
    else this.#leaderless.push(waiting);
  }

  /** At the leader: a change goes into the log in this turn, unless there is a reason to refuse it. */
  #accept(waiting: Waiting<ChangeRequest>): void {
    const refusal = this.#refusal(waiting.request);
    if (refusal === undefined) {
      this.#due.push(waiting);
      this.#context.scheduleTurn();
    } else waiting.responder.answer(failed(refusal));
  }

  #forward(waiting: Waiting<ChangeRequest>, leader: string): void {
    const { request, responder } = waiting;
    const { configuration, term } = this.#state;
    const refusal = this.#level.refusalBy(leader, request);
    if (refusal === undefined) {
      const address = entryOf(configuration.nodes, leader) ?? 'an unknown address';
      this.#forwarding.forward(request, this.#returning(waiting), { id: leader, address }, term);
    } else responder.answer(failed(refusal));
  }

  /**
   * Handles the answer to a forwarded change. If the other node does not lead (any more), the change waits here
   * again.
   */
  #returning(waiting: Waiting<ChangeRequest>): Responder {
    const { responder } = waiting;
    const series = this.#forwarded(responder.pipeline);
    const place = series === undefined ? 0 : this.#join(series);
    return {
      deadline: responder.deadline,
      login: responder.login,
      who: responder.who,
      answer: outcome => {
        const hasNoLeader =
          !outcome.ok && (outcome.error.code === 'NOT_LEADER' || outcome.error.code === 'NO_LEADER');
        const mayGoOn = hasNoLeader && outcome.error.definite && this.#clock.now() <= waiting.until;
        if (!mayGoOn) responder.answer(outcome);
        else if (series === undefined) this.#leaderless.push(waiting);
        else this.#hold(series, place, waiting);
        if (series !== undefined) this.#returned(series);
      },
    };
  }

  /** Counts a change of a pipeline that is forwarded to the leader. */
  #forwarded(pipeline: Pipeline | undefined): Series | undefined {
    if (pipeline === undefined) return undefined;
    let series = this.#series.get(pipeline);
    if (series === undefined) {
      series = { leader: null, term: 0, unanswered: 0, joined: 0, held: [] };
      this.#series.set(pipeline, series);
    }
    if (series.unanswered === 0) {
      const { leader, term } = this.#state;
      series.leader = leader;
      series.term = term;
    }
    series.unanswered += 1;
    this.#unanswered += 1;
    return series;
  }

  /** A forwarded change is answered. After the last answer of a series, the waiting changes are sent, in their order. */
  #returned(series: Series): void {
    series.unanswered -= 1;
    this.#unanswered -= 1;
    if (series.unanswered > 0) return;
    series.joined = 0;
    if (!this.#waiting.delete(series)) return;
    const held = series.held.splice(0).sort((a, b) => a.place - b.place);
    const { leader, term } = this.#state;
    // The same leader would refuse them again now. They wait for the next sweep.
    const isSameLeader = leader === series.leader && term === series.term;
    for (const { waiting } of held) {
      if (waiting.responder.deadline <= this.#clock.now()) continue; // the client has got a timeout
      if (isSameLeader) this.#leaderless.push(waiting);
      else this.#direct(waiting);
    }
  }

  /** Why this leader refuses a change; undefined when it accepts it. */
  #refusal(request: ChangeRequest): Failure | undefined {
    if (this.#context.storage.isFull) return diskFull("the leader's disk");
    const { store, memory } = this.#context;
    if (this.#isMemoryFull && needsMemory(request, store, memory)) return fullMemory(store, memory);
    if (!this.#state.hasQuorum) return noQuorum();
    return undefined;
  }

  /** The leader has changed: sends it the changes that wait for a leader. */
  onLeaderChange(): void {
    if (this.#state.leader === null) return;
    const leaderless = this.#leaderless;
    this.#leaderless = [];
    for (const waiting of leaderless) this.#direct(waiting);
  }

  /** Appends the changes of this turn to the log, all at once. */
  propose(): void {
    const due = this.#due;
    if (due.length === 0) return;
    const state = this.#state;
    if (state.role !== 'leader' || state.transfer !== undefined) {
      this.#due = [];
      for (const waiting of due) this.#direct(waiting);
      return;
    }
    // A new leader knows the time, the level and the first user only when its no-op is applied.
    if (!this.#time.canTell) return;
    this.#due = [];
    const at = this.#time.now();
    const first = state.log.last.index + 1;
    const proposals: Proposal[] = [];
    const rejected: [Responder, Failure][] = [];
    const accepted: Proposed[] = [];
    for (const { request, responder, until } of due) {
      const rejection = this.#checkProposal(request);
      if (rejection !== undefined) {
        rejected.push([responder, rejection]);
        continue;
      }
      const command = this.#commandOf(request, responder, at);
      // Asked only for a change that goes into the log, since the answer counts as written.
      if (proposals.length === 0) Object.assign(command, this.#time.timeOfDay(at));
      const proposal = this.#context.storage.encode(first + proposals.length, state.term, command);
      proposals.push(proposal);
      accepted.push({ responder, until, term: state.term, size: proposal.size });
      this.#uncommitted += proposal.size;
    }
    // The records contain their indexes. So nobody gets a reply, which could append to the log, before they are in it.
    if (proposals.length > 0) this.#core.propose(proposals);
    let index = first;
    for (const proposed of accepted) {
      this.#answerUnknown(index, 'the leader changed');
      this.#proposed.set(index, proposed);
      index += 1;
    }
    for (const [responder, rejection] of rejected) responder.answer(failed(rejection));
  }

  /** Why a write cannot enter the log in this turn; undefined if it can. */
  #checkProposal(request: ChangeRequest): Failure | undefined {
    if (!this.#level.allows(request)) return this.#level.refusal(request);
    if (this.#uncommitted < this.#mostUncommitted) return undefined;
    return failure('BUSY', 'the leader has too many uncommitted writes; retry in a moment');
  }

  /** Applies an entry, and answers its client. False when the entry takes longer: call again in a later turn. */
  apply({ index, term, command }: Entry): boolean {
    const proposed = this.#proposed.get(index);
    // This node knows the commands that it has proposed itself.
    if (proposed?.term !== term && levelOf(command) > LEVEL)
      throw new Outdated(this.#state.id, `entry ${index} of the log holds ${unknownIn(command)}`);
    const outcome = isCommand(command) ? this.#carryOut(term, command) : undefined;
    if (this.#longCommand !== undefined) return false;
    if (proposed === undefined) return true;
    this.#forget(index, proposed);
    if (proposed.term === term && outcome !== undefined) proposed.responder.answer(outcome);
    else {
      const words = 'the leader changed, and this was not done; try again';
      proposed.responder.answer(failed(failure('NOT_LEADER', words, { leader: null })));
    }
    return true;
  }

  /** Applies a command. Undefined while `#longCommand` is not done. */
  #carryOut(term: number, command: Command): Outcome | undefined {
    if (this.#longCommand === undefined) {
      if (command.op !== 'upgrade' && command.at !== undefined)
        this.#time.note(term, command.at, command.op === 'time');
      this.#longCommand = applySlowly(this.#context.store, command);
      if (this.#longCommand === undefined) return apply(this.#context.store, command);
    }
    const end = this.#clock.now() + TIME_SLICE;
    for (let steps = 0; steps < MOST_STEPS && this.#clock.now() < end; steps += 1) {
      const { done, value } = this.#longCommand.next();
      if (done !== true) continue;
      this.#longCommand = undefined;
      return value;
    }
    return undefined;
  }

  /** The command for the log: the request without the fields that only matter on the way to the leader. */
  #commandOf(request: ChangeRequest, { login, who }: Responder, at: number): object {
    const { id, timeout, forward, ...command } = request;
    const { store } = this.#context;
    // Once there are users, every member knows the field.
    if (login !== undefined && store.access.last > 0)
      Object.assign(command, { [loginField(request.op)]: login });
    if (who !== undefined && store.level >= FEATURE_LEVEL.auditLog) Object.assign(command, { who });
    // Not `{ ...command, at }`, which would have a hidden class of its own each time.
    return needsTime(request) ? Object.assign(command, { at }) : command;
  }

  /**
   * A snapshot has replaced the entries up to an index. It does not show whether it includes the changes proposed
   * here.
   */
  restored(through: number): void {
    this.#longCommand = undefined;
    for (const [index] of this.#proposed) {
      if (index <= through) this.#answerUnknown(index, 'a snapshot came from another leader');
    }
  }

  #forget(index: number, { size }: Proposed): void {
    this.#proposed.delete(index);
    this.#uncommitted -= size;
  }

  /** Looks whether memory is full, and fails changes that have waited too long. */
  sweep(): void {
    const now = this.#clock.now();
    this.#isMemoryFull = isMemoryFull(this.#state);
    // A new leader may keep changes for long, if its no-op is not committed: their memory has no other bound.
    if (this.#due.length > 0) this.#due = this.#due.filter(({ responder }) => responder.deadline > now);
    this.#sweepLeaderless(now);
    this.#sweepProposed(now);
  }

  #sweepLeaderless(now: number): void {
    const leaderless = this.#leaderless;
    if (leaderless.length === 0) return;
    this.#leaderless = [];
    for (const waiting of leaderless) {
      if (waiting.responder.deadline <= now) continue;
      const { leader, transfer } = this.#state;
      if (leader !== null && transfer === undefined) this.#direct(waiting);
      else if (isHopeless(this.#core, waiting, now) || now > waiting.until)
        waiting.responder.answer(failed(noLeader(this.#core)));
      else this.#leaderless.push(waiting);
    }
  }

  /**
   * Answers changes whose outcome this node will not learn in time: it no longer leads, it has lost its majority, or
   * its disk is full. So the client learns the reason, and need not wait for its timeout.
   */
  #sweepProposed(now: number): void {
    const { role, hasQuorum } = this.#state;
    const leads = role === 'leader' && hasQuorum;
    if (leads && !this.#context.storage.isFull) return;
    for (const [index, proposed] of this.#proposed) {
      if (now <= proposed.until && hasQuorum) continue;
      if (leads) this.#answerUnknown(index, "the leader's disk became full", 'NO_SPACE');
      else if (!hasQuorum) this.#answerUnknown(index, 'the leader lost its majority', 'NO_QUORUM');
      else this.#answerUnknown(index, 'this node lost the lead');
    }
  }

  /**
   * Answers the change that was proposed at an index, if there is one, with an error that says that its outcome is
   * unknown.
   */
  #answerUnknown(
    index: number,
    why: string,
    code: 'NO_QUORUM' | 'NO_SPACE' | 'LEADER_LOST' = 'LEADER_LOST',
  ): void {
    const proposed = this.#proposed.get(index);
    if (proposed === undefined) return;
    this.#forget(index, proposed);
    const remedy = code === 'NO_SPACE' ? 'free some space there, and ' : '';
    const words = `${why} before this was committed; it may or may not happen: ${remedy}read before you repeat it`;
    // The client can repeat the change at the leader, if one is known.
    const leader = leaderOf(this.#state);
    proposed.responder.answer(failed(failure(code, words, { definite: false, leader })));
  }

  /** This node stops. Changes that are not in the log were not applied. The outcome of the others is unknown. */
  shutDown(): void {
    const held = [...this.#waiting].flatMap(series => series.held.splice(0).map(each => each.waiting));
    const waiting = [...this.#due, ...this.#leaderless, ...held];
    this.#due = [];
    this.#leaderless = [];
    this.#waiting.clear();
    for (const { responder } of waiting) responder.answer(failed(shuttingDown()));
    for (const [index] of this.#proposed) this.#answerUnknown(index, 'this node shut down');
  }
}
