import { getOwn } from '../../collections/get-own.ts';
import { IndexedQueue } from '../../collections/indexed-queue.ts';
import { diskFull } from '../../disk/disk-errors.ts';
import { valueBytes } from '../../memory/sizes.ts';
import type { RequestForwarder } from '../../peers/forwarding.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Pipeline, Responder } from '../../ports/requests.ts';
import type { Core } from '../../raft/core.ts';
import type { Entry, Proposal } from '../../raft/log.ts';
import type { State } from '../../raft/state.ts';
import {
  type Command,
  describeUnknownCommand,
  isCommand,
  loginField,
  MAX_FEATURE_LEVEL,
  OutdatedVersionError,
  requiredFeatureLevel,
} from '../../state/command-levels.ts';
import { apply, needsTime, startLongCommand } from '../../state/commands.ts';
import { mayHaveLargeResult } from '../../state/result-budget.ts';
import type { Work } from '../../state/work.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { FEATURE_LEVEL } from '../../wire/feature-levels.ts';
import { LARGE_LIMITS } from '../../wire/limits.ts';
import type { WriteRequest } from '../../wire/ops.ts';
import { failed, type Outcome } from '../../wire/reply.ts';
import type { ClusterFeatureLevel } from '../cluster/cluster-level.ts';
import {
  isLeaderWaitOver,
  leaderOf,
  leaderWaitDeadline,
  noLeader,
  noQuorum,
  notLeader,
  shuttingDown,
} from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { ClusterTime } from '../leases/cluster-time.ts';
import type { Renewals } from '../leases/renewals.ts';
import { checkMemory, isMemoryFull } from '../memory/full-memory.ts';
import { advanceRenewal, type PendingWrite, ProposalQueue, type Proposed } from './proposal-queue.ts';
import { ProposalValidator } from './proposal-validator.ts';

/** The largest write, with room for what the leader adds. Every version since 0.5.0 can replicate this much. */
const MAX_ENTRY_BYTES = LARGE_LIMITS.entry + 32_768;

/** A write that this node appended to its log as the leader of `term`. */
interface ProposedWrite extends Omit<PendingWrite, 'request'> {
  readonly term: number;
  readonly size: number;
  readonly loggedAt: number;
}

/** What one Ready cycle proposes and rejects. */
interface Batch {
  readonly clusterTime: number;
  readonly firstIndex: number;
  readonly isMemoryFull: boolean;
  readonly freeBytes: number;
  readonly proposals: Proposal[];
  readonly accepted: ProposedWrite[];
  readonly rejected: [Responder, Failure][];
}

/** The writes of one pipeline that were forwarded to the leader of one term, and those queued behind them. */
interface ForwardQueue {
  /** Tells the leader which writes must keep their order. Pipelines that share a number merely wait for each other. */
  readonly number: number;
  leader: string | null;
  term: number;
  /** Forwarded writes without a reply. */
  inFlight: number;
  /** The writes in flight are lease renewals on the control connection, so other writes must wait to stay in order. */
  isOvertaking: boolean;
  /** Writes that the leader rejected, or that could not be sent yet. */
  readonly held: { readonly sequence: number; readonly pending: PendingWrite }[];
  hasRejection: boolean;
}

type Context = Pick<
  ReplicaContext,
  | 'store'
  | 'core'
  | 'state'
  | 'storage'
  | 'clock'
  | 'scheduler'
  | 'memory'
  | 'ledger'
  | 'leaderTimeout'
  | 'levelOf'
  | 'scheduleReadyCycle'
>;

/**
 * The write path. The leader appends writes to its log and replies when their entries are applied. Other nodes
 * forward them to the leader, or queue them while there is none.
 *
 * The writes of a pipeline take effect in the order sent, even across leader changes. Writes for the same leader and
 * term are forwarded without waiting. A write for another leader or term waits for the replies to all earlier ones.
 * Rejected writes are retried in order once the leader has replied to all of them.
 *
 * This is correct because a leader accepts forwarded writes in order, and only in the term that they were sent for:
 * after rejecting one write, it accepts no later one. And when a log entry is overwritten, so are all later entries.
 */
export class Writes {
  readonly #context: Context;
  readonly #core: Core;
  readonly #state: State;
  readonly #clock: Clock;
  readonly #forwarding: RequestForwarder;
  readonly #time: ClusterTime;
  readonly #featureLevel: ClusterFeatureLevel;
  readonly #renewals: Renewals;
  readonly #validator: ProposalValidator;
  readonly #toPropose: ProposalQueue;
  /** Writes that are waiting for a leader, or for a leadership transfer to finish. */
  #awaitingLeader: PendingWrite[] = [];
  readonly #forwardQueues = new WeakMap<Pipeline, ForwardQueue>();
  /** The number of unanswered forwarded writes, across all pipelines. */
  #forwardsInFlight = 0;
  /** Numbers the writes of forward queues, to restore their order on a retry. */
  #lastSequence = 0;
  /** The forward queues whose `held` list is not empty. */
  readonly #blockedQueues = new Set<ForwardQueue>();
  readonly #proposed = new IndexedQueue<ProposedWrite>();
  readonly #maxUncommittedBytes: number;
  /** A command whose application spans several Ready cycles. */
  #longCommand: Work<Outcome> | undefined;

  constructor(
    context: Context,
    forwarding: RequestForwarder,
    time: ClusterTime,
    featureLevel: ClusterFeatureLevel,
    renewals: Renewals,
  ) {
    this.#context = context;
    this.#core = context.core;
    this.#state = context.state;
    this.#clock = context.clock;
    this.#forwarding = forwarding;
    this.#time = time;
    this.#featureLevel = featureLevel;
    this.#renewals = renewals;
    this.#validator = new ProposalValidator(context, (request, responder) =>
      this.#commandOf(request, responder, time.now()),
    );
    this.#maxUncommittedBytes = context.ledger.accounts.log.maxBytes;
    this.#toPropose = new ProposalQueue(context.leaderTimeout / 4, this.#maxUncommittedBytes);
  }

  /** Accepts a write from a client, or one that a peer has forwarded. */
  submit(request: WriteRequest, responder: Responder): void {
    if (request.op === 'set-user' && request.password !== undefined) {
      const message = 'a forwarded request must not contain a plaintext password';
      responder.reply(failed(failure('BAD_REQUEST', message, { field: 'password' })));
      return;
    }
    const until = leaderWaitDeadline(responder.deadline, this.#clock.now(), this.#context.leaderTimeout);
    this.#rerouteIfNotLeading();
    this.#route({ request, responder, until });
  }

  #forwardQueueOf({ pipeline }: Responder): ForwardQueue | undefined {
    return pipeline === undefined ? undefined : this.#forwardQueues.get(pipeline);
  }

  /** Whether the next write of a pipeline can be sent without waiting for the earlier replies. */
  #canSendNow({ inFlight, isOvertaking, held, leader, term }: ForwardQueue, { op }: WriteRequest): boolean {
    if (inFlight === 0) return true;
    if (isOvertaking && op !== 'renew') return false;
    // Joining `#awaitingLeader` now would put this write ahead of in-flight writes that are later rejected.
    if (held.length > 0 || this.#awaitingLeader.length > 0) return false;
    return leader === this.#state.leader && term === this.#state.term;
  }

  #nextSequence(): number {
    this.#lastSequence += 1;
    return this.#lastSequence;
  }

  #hold(queue: ForwardQueue, sequence: number, pending: PendingWrite): void {
    queue.held.push({ sequence, pending });
    this.#blockedQueues.add(queue);
  }

  /** Accepts a write if this node is the leader, and otherwise forwards or queues it. */
  #route(pending: PendingWrite): void {
    const { request, responder } = pending;
    const queue = this.#forwardsInFlight === 0 ? undefined : this.#forwardQueueOf(responder);
    if (queue !== undefined && !this.#canSendNow(queue, request)) {
      this.#hold(queue, this.#nextSequence(), pending);
      return;
    }
    const state = this.#state;
    const { role, leader, transfer } = state;
    const isLeader = role === 'leader' && (responder.term ?? state.term) === state.term;
    const mustQueue = this.#awaitingLeader.length > 0 && (request.forward !== false || role === 'leader');
    if (mustQueue || (isLeader && transfer !== undefined)) this.#awaitingLeader.push(pending);
    else if (isLeader) this.#accept(pending);
    else if (request.forward === false) responder.reply(failed(notLeader(leaderOf(state))));
    else if (leader !== null) this.#forward(pending, leader);
    else if (isLeaderWaitOver(this.#core, pending.until, this.#clock.now()))
      responder.reply(failed(noLeader(this.#core)));
    else this.#awaitingLeader.push(pending);
  }

  #accept(pending: PendingWrite): void {
    const size = valueBytes(pending.request);
    const rejection = this.#checkAdmission(pending.request, size);
    if (rejection === undefined) {
      this.#toPropose.add(pending, size);
      this.#context.scheduleReadyCycle();
    } else pending.responder.reply(failed(rejection));
  }

  #forward(pending: PendingWrite, leader: string): void {
    const { request, responder } = pending;
    const { configuration, term } = this.#state;
    const rejection = this.#featureLevel.checkLeaderSupport(leader, request);
    if (rejection !== undefined) {
      responder.reply(failed(rejection));
      return;
    }
    const to = { id: leader, address: getOwn(configuration.nodes, leader) ?? 'an unknown address' };
    let overtakes = false;
    if (request.op === 'renew' && (this.#context.levelOf(leader) ?? 0) >= FEATURE_LEVEL.overtakingRenewals) {
      const queue = this.#forwardQueueOf(responder);
      overtakes = queue === undefined || queue.inFlight === 0 || queue.isOvertaking;
      if (!overtakes) {
        const copy = advanceRenewal(request, responder);
        this.#forwarding.forward(copy.request, copy.responder, to, term, true);
      }
    }
    this.#forwarding.forward(request, this.#forwardResponder(pending, overtakes), to, term, overtakes);
  }

  /** Relays the reply to a forwarded write, or queues the write for a retry if its target was not the leader. */
  #forwardResponder(pending: PendingWrite, overtakes: boolean): Responder {
    const { responder } = pending;
    const queue = this.#trackForward(responder.pipeline, overtakes);
    const sequence = this.#nextSequence();
    return {
      deadline: responder.deadline,
      // Over gRPC, version 0.5.0 rejects a request with an unknown field.
      forwardedPipeline:
        this.#context.store.level >= FEATURE_LEVEL.standardSchemas ? (queue?.number ?? 0) : undefined,
      login: responder.login,
      who: responder.who,
      maxReplyBytes: this.#allowsLargeResult(pending.request, responder)
        ? responder.maxReplyBytes
        : undefined,
      reply: outcome => {
        const hasNoLeader =
          !outcome.ok && (outcome.error.code === 'NOT_LEADER' || outcome.error.code === 'NO_LEADER');
        const shouldRetry = hasNoLeader && outcome.error.definite && this.#clock.now() <= pending.until;
        if (!shouldRetry) responder.reply(outcome);
        else if (queue === undefined) this.#awaitingLeader.push(pending);
        else {
          queue.hasRejection = true;
          this.#hold(queue, sequence, pending);
        }
        if (queue !== undefined) this.#onForwardReply(queue);
      },
    };
  }

  /** Whether the client's protocol and the feature level allow results above `LIMITS.line`. False in a session. */
  #allowsLargeResult(request: WriteRequest, { maxReplyBytes, ticket }: Responder): boolean {
    if ((maxReplyBytes ?? ticket) === undefined || request.session !== undefined) return false;
    return this.#context.store.level >= FEATURE_LEVEL.largeResults && mayHaveLargeResult(request);
  }

  #trackForward(pipeline: Pipeline | undefined, overtakes: boolean): ForwardQueue | undefined {
    if (pipeline === undefined) return undefined;
    let queue = this.#forwardQueues.get(pipeline);
    if (queue === undefined) {
      queue = {
        number: this.#nextSequence(),
        leader: null,
        term: 0,
        inFlight: 0,
        isOvertaking: false,
        held: [],
        hasRejection: false,
      };
      this.#forwardQueues.set(pipeline, queue);
    }
    // `#canSendNow` has ensured that any writes in flight went to the same leader and term.
    queue.leader = this.#state.leader;
    queue.term = this.#state.term;
    queue.isOvertaking = overtakes;
    queue.inFlight += 1;
    this.#forwardsInFlight += 1;
    return queue;
  }

  /** After the last outstanding reply of a queue, resends its held writes in order. */
  #onForwardReply(queue: ForwardQueue): void {
    queue.inFlight -= 1;
    this.#forwardsInFlight -= 1;
    if (queue.inFlight > 0 || !this.#blockedQueues.delete(queue)) return;
    const held = queue.held.splice(0).sort((a, b) => a.sequence - b.sequence);
    const { leader, term } = this.#state;
    // The same leader would reject the held writes again, so they wait for the next sweep.
    const mustWait = queue.hasRejection && leader === queue.leader && term === queue.term;
    queue.hasRejection = false;
    for (const { pending } of held) {
      if (pending.responder.deadline <= this.#clock.now()) continue; // the client has timed out
      if (mustWait) this.#awaitingLeader.push(pending);
      else this.#route(pending);
    }
  }

  /** Why this leader rejects a write; undefined if it accepts it. */
  #checkAdmission(request: WriteRequest, size: number): Failure | undefined {
    if (this.#context.storage.isFull) return diskFull("the leader's disk");
    if (!this.#state.hasQuorum) return noQuorum();
    const { bytes } = this.#toPropose;
    // One write always fits. Renewals have extra room, so that other writes cannot make a lease expire.
    const maxBytes = this.#maxUncommittedBytes * (request.op === 'renew' ? 1.25 : 1);
    if (bytes === 0 || bytes + size <= maxBytes) return undefined;
    return failure('BUSY', 'the leader has too many uncommitted writes; retry in a moment');
  }

  /** Routes the writes that were waiting for a leader. */
  onLeaderChange(): void {
    const { leader, role, log } = this.#state;
    if (leader === null) return;
    // Proposals of an earlier term that were truncated would otherwise fill the window of `ProposalQueue` for good.
    if (role === 'leader')
      for (const [index] of this.#proposed)
        if (index > log.last.index) this.#replyOutcomeUnknown(index, 'the leader changed');
    for (const pending of this.#awaitingLeader.splice(0)) this.#route(pending);
  }

  /** Reroutes accepted writes if this node is no longer the leader. Must run before any later write is routed. */
  #rerouteIfNotLeading(): void {
    const { role, transfer } = this.#state;
    if (this.#toPropose.isEmpty || (role === 'leader' && transfer === undefined)) return;
    for (const pending of this.#toPropose.takeAll()) this.#route(pending);
  }

  /** Appends this cycle's writes to the log as one batch. */
  propose(): void {
    this.#rerouteIfNotLeading();
    // Until its no-op is applied, a new leader may have a stale cluster time, feature level and user table.
    if (this.#toPropose.isEmpty || !this.#time.canPropose) return;
    const firstIndex = this.#state.log.last.index + 1;
    const batch: Batch = {
      clusterTime: this.#time.now(),
      firstIndex,
      isMemoryFull: isMemoryFull(this.#state),
      freeBytes: this.#context.memory.freeBytes,
      proposals: [],
      accepted: [],
      rejected: [],
    };
    this.#validator.startBatch(batch.proposals);
    this.#toPropose.drain(pending => this.#checkAndAdd(batch, pending));
    // The encoded entries already contain their indexes, so append them before replying: a reply could trigger another
    // append.
    if (batch.proposals.length > 0) this.#core.propose(batch.proposals);
    let index = firstIndex;
    for (const proposed of batch.accepted) {
      this.#replyOutcomeUnknown(index, 'the leader changed');
      this.#proposed.set(index, proposed);
      index += 1;
    }
    for (const [responder, rejection] of batch.rejected) responder.reply(failed(rejection));
  }

  /** Adds a write to the batch or rejects it, unless it has to wait for a later cycle. */
  #checkAndAdd(batch: Batch, pending: PendingWrite): Proposed {
    const { request, responder } = pending;
    const rejection = this.#featureLevel.allows(request)
      ? checkMemory(
          request,
          this.#context,
          batch.isMemoryFull,
          this.#toPropose.uncommittedBytes,
          batch.freeBytes,
        )
      : this.#featureLevel.rejectionFor(request);
    if (rejection === 'wait') return 'wait';
    if (rejection !== undefined) {
      batch.rejected.push([responder, rejection]);
      return 'done';
    }
    // Lease renewals write no keys, so they need no schema validation.
    if (request.op === 'renew') {
      const index = batch.firstIndex + batch.proposals.length;
      if (!this.#renewals.renewInMemory(request, responder, index, batch.clusterTime))
        this.#add(batch, pending, this.#renewals.aheadField(request, index, batch.clusterTime));
      return 'done';
    }
    const verdict = this.#validator.check(request, responder);
    if (verdict?.type === 'wait' || verdict?.type === 'defer') return verdict.type;
    if (verdict?.type === 'rejected') batch.rejected.push([responder, verdict.failure]);
    else this.#add(batch, pending, verdict?.type === 'checked' ? verdict.findings : undefined);
    return 'done';
  }

  /** Encodes a write as the next entry of the batch, or rejects it. */
  #add(batch: Batch, { request, responder, until }: PendingWrite, addedFields?: object): void {
    const { clusterTime, firstIndex, proposals, accepted, rejected } = batch;
    const { term } = this.#state;
    const index = firstIndex + proposals.length;
    const command = this.#commandOf(request, responder, clusterTime);
    if (addedFields !== undefined) Object.assign(command, addedFields);
    const timeOfDay = proposals.length === 0 ? this.#time.peekTimeOfDay(clusterTime) : undefined;
    const proposal = this.#context.storage.encode(index, term, Object.assign(command, timeOfDay));
    const { size } = proposal;
    if (size > MAX_ENTRY_BYTES) {
      rejected.push([responder, entryTooLarge(request)]);
      return;
    }
    if (timeOfDay !== undefined) this.#time.onLogged(timeOfDay);
    this.#validator.onProposed(request, responder.login, index);
    this.#renewals.onProposed(command as Command, index);
    this.#toPropose.onLogged(size);
    proposals.push(proposal);
    accepted.push({ responder, until, term, size, loggedAt: this.#toPropose.sweptAt });
  }

  /** Whether any write is queued, or a pipeline's forwarded write is waiting for its reply. */
  get isWaiting(): boolean {
    return !this.#toPropose.isEmpty || this.#awaitingLeader.length > 0 || this.#forwardsInFlight > 0;
  }

  get isInLongCommand(): boolean {
    return this.#longCommand !== undefined;
  }

  /** Applies an entry and replies to its client. Returns false if it is unfinished and needs another call. */
  apply({ index, term, command }: Entry): boolean {
    const proposed = this.#proposed.get(index);
    // Skip the feature-level check for commands that this node proposed itself.
    if (proposed?.term !== term && requiredFeatureLevel(command) > MAX_FEATURE_LEVEL)
      throw new OutdatedVersionError(
        this.#state.id,
        `entry ${index} of the log contains ${describeUnknownCommand(command)}`,
        command,
      );
    const outcome = isCommand(command) ? this.#applyCommand(term, command) : undefined;
    if (this.#longCommand !== undefined) return false;
    const { ticket } = (command ?? {}) as { readonly ticket?: string };
    if (ticket && outcome !== undefined) this.#forwarding.onApplied(this.#state.id, ticket, outcome);
    this.#validator.onApplied(index);
    if (proposed === undefined) return true;
    this.#removeProposal(index, proposed);
    if (proposed.term === term && outcome !== undefined) proposed.responder.reply(outcome);
    else {
      const message = 'the leader changed, and the write was not applied; try again';
      proposed.responder.reply(failed(failure('NOT_LEADER', message, { leader: null })));
    }
    return true;
  }

  /** Applies a command. Returns undefined if it is a long one that needs more Ready cycles. */
  #applyCommand(term: number, command: Command): Outcome | undefined {
    if (this.#longCommand === undefined) {
      if (command.op !== 'upgrade' && command.at !== undefined)
        this.#time.onTimeApplied(term, command.at, command.op === 'time');
      if (command.op === 'renew') return this.#renewals.apply(term, command);
      if (command.op === 'time') this.#renewals.onClosed(command.renewed);
      this.#longCommand = startLongCommand(this.#context.store, command);
      if (this.#longCommand === undefined) return apply(this.#context.store, command);
    }
    const step = this.#context.scheduler.startSlice('apply').advance(this.#longCommand);
    if (step.done !== true) return undefined;
    this.#longCommand = undefined;
    return step.value;
  }

  /** Builds the log command: drops the request's routing fields, and adds the login, author and time as needed. */
  #commandOf(request: WriteRequest, responder: Responder, clusterTime: number): object {
    const { login, who, ticket = '' } = responder;
    const command = withoutRoutingFields(request);
    const { store } = this.#context;
    // Once users exist, the feature level guarantees that every member supports the login field.
    if (login !== undefined && store.access.lastId > 0)
      Object.assign(command, { [loginField(request.op)]: login });
    if (who !== undefined && store.level >= FEATURE_LEVEL.auditLog) Object.assign(command, { who });
    if (this.#allowsLargeResult(request, responder)) Object.assign(command, { ticket });
    // Avoid `{ ...command, at }`, for which V8 would create a new hidden class each time.
    return needsTime(request) ? Object.assign(command, { at: clusterTime }) : command;
  }

  /** A snapshot does not show whether it includes this node's pending proposals, so their outcome is unknown. */
  onSnapshotRestored(throughIndex: number): void {
    this.#longCommand = undefined;
    for (const [index] of this.#proposed) {
      if (index <= throughIndex) this.#replyOutcomeUnknown(index, 'a snapshot came from another leader');
    }
  }

  #removeProposal(index: number, { size, loggedAt }: ProposedWrite): void {
    this.#proposed.delete(index);
    this.#toPropose.onSettled(size, loggedAt);
    if (!this.#toPropose.isEmpty) this.#context.scheduleReadyCycle();
  }

  /** Fails writes that have waited too long. */
  sweep(): void {
    const now = this.#clock.now();
    this.#toPropose.sweep(now);
    this.#sweepAwaitingLeader(now);
    this.#sweepProposed(now);
  }

  #sweepAwaitingLeader(now: number): void {
    for (const pending of this.#awaitingLeader.splice(0)) {
      if (pending.responder.deadline <= now) continue;
      const { leader, transfer } = this.#state;
      if (leader !== null && transfer === undefined) this.#route(pending);
      else if (isLeaderWaitOver(this.#core, pending.until, now) || now > pending.until)
        pending.responder.reply(failed(noLeader(this.#core)));
      else this.#awaitingLeader.push(pending);
    }
  }

  /**
   * Fails writes whose outcome this node will not learn in time, because it has lost leadership or its quorum, or its
   * disk is full. The client then gets the reason instead of a timeout.
   */
  #sweepProposed(now: number): void {
    const { role, hasQuorum } = this.#state;
    const isLeader = role === 'leader' && hasQuorum;
    if (isLeader && !this.#context.storage.isFull) return;
    for (const [index, proposed] of this.#proposed) {
      if (now <= proposed.until && hasQuorum) continue;
      if (isLeader) this.#replyOutcomeUnknown(index, "the leader's disk became full", 'NO_SPACE');
      else if (!hasQuorum) this.#replyOutcomeUnknown(index, 'the leader lost its majority', 'NO_QUORUM');
      else this.#replyOutcomeUnknown(index, 'this node lost leadership');
    }
  }

  /** Fails the write proposed at an index, if any, with an unknown outcome. */
  #replyOutcomeUnknown(
    index: number,
    reason: string,
    code: 'NO_QUORUM' | 'NO_SPACE' | 'LEADER_LOST' = 'LEADER_LOST',
  ): void {
    const proposed = this.#proposed.get(index);
    if (proposed === undefined) return;
    this.#removeProposal(index, proposed);
    const hint = code === 'NO_SPACE' ? 'free some space there, and ' : '';
    const message = `${reason} before the write was committed; it may still be applied: ${hint}check before you retry`;
    // The client can retry at the leader, if one is known.
    const leader = leaderOf(this.#state);
    proposed.responder.reply(failed(failure(code, message, { definite: false, leader })));
  }

  /** Writes that are not in the log yet definitely fail. The outcome of the others is unknown. */
  shutDown(): void {
    const held = [...this.#blockedQueues].flatMap(queue => queue.held.splice(0).map(item => item.pending));
    const pending = [...this.#toPropose.takeAll(), ...this.#awaitingLeader, ...held];
    this.#awaitingLeader = [];
    this.#blockedQueues.clear();
    for (const { responder } of pending) responder.reply(failed(shuttingDown()));
    for (const [index] of this.#proposed) this.#replyOutcomeUnknown(index, 'this node shut down');
  }
}

/** A loop is faster than a rest pattern, which calls into V8's runtime. */
function withoutRoutingFields(request: WriteRequest): object {
  const fields: Record<string, unknown> = {};
  for (const name in request)
    if (name !== 'id' && name !== 'timeout' && name !== 'forward')
      fields[name] = request[name as keyof WriteRequest];
  return fields;
}

function entryTooLarge({ op }: WriteRequest): Failure {
  const limit = LARGE_LIMITS.entry;
  const message = `${op} would exceed ${limit} bytes as a log entry, with its schema violations and its author; split it into several requests`;
  return failure('TOO_LARGE', message, { limit });
}
