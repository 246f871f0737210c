import { getOwn } from '../../../src/collections/get-own.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import type { RequestForwarder } from '../../peers/forwarding.ts';
import { clientOriginOf, type Pipeline, type Responder } from '../../ports/requests.ts';
import type { ClusterFeatureLevel } from '../cluster/cluster-level.ts';
import type { ReplicaContext } from '../context.ts';
import { allowsLargeResult } from './command.ts';
import { copyToSendAhead, type Lane, type WriteInLane } from './lanes.ts';
import { isSafeToRepeat, isSettledInSession, repeatOf } from './repeats.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'clock'>;

/** Where a write goes when it has to be sent again. */
interface Router {
  route(write: WriteInLane): void;
  /** The writes that are routed again at the next leader change or sweep. */
  readonly awaitingLeader: WriteInLane[];
}

/** The writes of one pipeline that were forwarded to the leader of one term, and those queued behind them. */
interface ForwardQueue {
  /** Tells the leader which writes must keep their order. Pipelines that share a number merely wait for each other. */
  readonly number: number;
  leader: string | null;
  term: number;
  /** Forwarded writes without a reply. */
  inFlight: number;
  /** The writes in flight are urgent ones on the control connection, so other writes must wait to stay in order. */
  isOvertaking: boolean;
  /** Writes that the leader rejected, or that could not be sent yet. */
  readonly held: { readonly sequence: number; readonly write: WriteInLane }[];
  hasRejection: boolean;
  /** The sequence number of the last write that may have taken effect. No earlier one may take effect any more. */
  lastEffective: number;
}

/** One transmission of a write to a leader. It receives that leader's reply. */
class Attempt implements Responder {
  readonly deadline: number;
  readonly origin: Responder['origin'];
  login: number | undefined;
  certificateName: string | undefined;
  readonly write: WriteInLane;
  readonly queue: ForwardQueue | undefined;
  readonly sequence: number;
  readonly #onOutcome: (attempt: Attempt, outcome: Outcome) => void;

  constructor(
    write: WriteInLane,
    queue: ForwardQueue | undefined,
    sequence: number,
    onOutcome: (attempt: Attempt, outcome: Outcome) => void,
  ) {
    const { responder } = write;
    this.deadline = responder.deadline;
    this.origin = responder.origin;
    this.login = responder.login;
    this.certificateName = responder.certificateName;
    this.write = write;
    this.queue = queue;
    this.sequence = sequence;
    this.#onOutcome = onOutcome;
  }

  reply(outcome: Outcome): void {
    this.#onOutcome(this, outcome);
  }
}

/**
 * Forwards a follower's writes to the leader, and retries those that reached a node which no longer leads.
 *
 * The writes of a pipeline take effect in the order sent, even across leader changes. Writes for the same leader and
 * term are forwarded without waiting. A write for another leader or term waits for the replies to all earlier ones.
 * Rejected writes are retried in order once the leader has replied to all of them.
 *
 * This is correct because a leader accepts forwarded writes in order, and only in the term that they were sent for:
 * after rejecting one write, it accepts no later one. And when a log entry is overwritten, so are all later entries.
 *
 * A leader that has fallen silent rejects nothing. Once it is replaced, the writes that are safe to repeat take the path
 * of rejected ones.
 */
export class WriteForwarder {
  readonly #context: Context;
  readonly #forwarding: RequestForwarder;
  readonly #featureLevel: ClusterFeatureLevel;
  readonly #router: Router;
  readonly #queues = new WeakMap<Pipeline, ForwardQueue>();
  /** The queues whose `held` list is not empty. */
  readonly #blockedQueues = new Set<ForwardQueue>();
  /** The number of unanswered forwarded writes, across all pipelines. */
  #inFlight = 0;
  /** Numbers the writes of the queues, to restore their order on a retry. */
  #lastSequence = 0;
  /** The store shows the outcome of every write that was sent for an earlier term than this. */
  appliedTerm = 0;

  constructor(
    context: Context,
    forwarding: RequestForwarder,
    featureLevel: ClusterFeatureLevel,
    router: Router,
  ) {
    this.#context = context;
    this.#forwarding = forwarding;
    this.#featureLevel = featureLevel;
    this.#router = router;
  }

  get isWaiting(): boolean {
    return this.#inFlight > 0;
  }

  /** Holds a write back if it could otherwise overtake a forwarded write of its pipeline. Returns whether it did. */
  holdForOrder(write: WriteInLane): boolean {
    const queue = this.#inFlight === 0 ? undefined : this.#queueOf(write.responder);
    if (queue === undefined || this.#canSendNow(queue, write.lane)) return false;
    this.#hold(queue, this.#nextSequence(), write);
    return true;
  }

  /** Whether the next write of a pipeline can be sent without waiting for the earlier replies. */
  #canSendNow({ inFlight, isOvertaking, held, leader, term }: ForwardQueue, lane: Lane): boolean {
    const { state } = this.#context;
    if (inFlight === 0) return true;
    if (isOvertaking && !lane.isUrgent) return false;
    // Joining `awaitingLeader` now would put this write ahead of in-flight writes that are later rejected.
    if (held.length > 0 || this.#router.awaitingLeader.length > 0) return false;
    return leader === state.leader && term === state.term;
  }

  forward(write: WriteInLane, leader: string): void {
    const { state } = this.#context;
    const { request, responder } = write;
    const { configuration, term } = state;
    const rejection = this.#featureLevel.checkLeaderSupport(leader, request);
    if (rejection !== undefined) {
      responder.reply(failed(rejection));
      return;
    }
    const to = { id: leader, address: getOwn(configuration.nodes, leader) ?? 'an unknown address' };
    // An urgent write must not wait behind large ones on the main connection, so it or a copy of it goes ahead.
    let overtakes = false;
    if (write.lane.isUrgent) {
      const earlier = this.#queueOf(responder);
      overtakes = earlier === undefined || earlier.inFlight === 0 || earlier.isOvertaking;
      if (!overtakes) {
        const copy = copyToSendAhead(write);
        this.#forwarding.forward(copy.request, copy.responder, to, { term, overtakes: true });
      }
    }
    const queue = this.#track(responder, overtakes);
    const attempt = new Attempt(write, queue, this.#nextSequence(), this.#onOutcome);
    this.#forwarding.forward(request, attempt, to, {
      term,
      overtakes,
      pipeline: queue?.number ?? 0,
      takesLargeResult: allowsLargeResult(write),
    });
  }

  /** Relays the reply to a forwarded write, or queues the write for a retry if its target was not the leader. */
  readonly #onOutcome = (attempt: Attempt, outcome: Outcome): void => {
    const { write, queue, sequence } = attempt;
    const rejection = !outcome.ok && outcome.error.definite ? outcome.error.code : undefined;
    const hasNoLeader = rejection === 'NOT_LEADER' || rejection === 'NO_LEADER';
    if (hasNoLeader && this.#context.clock.now() <= write.until) {
      this.#retry(attempt, write);
      return;
    }
    if (queue !== undefined && rejection === undefined)
      queue.lastEffective = Math.max(queue.lastEffective, sequence);
    write.responder.reply(outcome);
    if (queue !== undefined) this.#onReply(queue);
  };

  /** Ends an attempt, and queues `write` in its place. */
  #retry({ queue, sequence }: Attempt, write: WriteInLane): void {
    if (queue === undefined) this.#router.awaitingLeader.push(write);
    else {
      queue.hasRejection = true;
      this.#hold(queue, sequence, write);
      this.#onReply(queue);
    }
  }

  /** Queues the writes that wait for a silent former leader for a retry, as far as that is safe. */
  repeatStranded(leader: string): void {
    const stranded = this.#forwarding.bypassSilentLeaders(leader);
    for (const { responder } of stranded) if (responder instanceof Attempt) this.#noteEffect(responder);
    for (const { formerLeader, responder, withdraw } of stranded) {
      if (!(responder instanceof Attempt) || !this.#mayRepeat(responder)) continue;
      withdraw();
      this.#retry(responder, repeatOf(responder.write, formerLeader));
    }
  }

  /** Records that a stranded write may have taken effect, unless the store shows otherwise or it will be done again. */
  #noteEffect({ write: { request }, queue, sequence }: Attempt): void {
    if (queue === undefined) return;
    if (!isSafeToRepeat(request) || this.#isSettled(request, queue))
      queue.lastEffective = Math.max(queue.lastEffective, sequence);
  }

  /**
   * The former leader may have refused one write of a pipeline, for example with `BUSY`, and committed the next. A repeat
   * of the first would then take effect out of order. Only the store can tell, once it has reached the new term.
   */
  #mayRepeat({ write: { request }, queue, sequence }: Attempt): boolean {
    if (!isSafeToRepeat(request)) return false;
    if (queue === undefined || this.#isSettled(request, queue)) return true;
    return sequence > queue.lastEffective && (queue.inFlight === 1 || this.appliedTerm > queue.term);
  }

  #isSettled(request: WriteRequest, { term }: ForwardQueue): boolean {
    return this.appliedTerm > term && isSettledInSession(request, this.#context.store.sessions);
  }

  /** Counts a write as in flight in the queue of its pipeline, if it has one. */
  #track(responder: Responder, overtakes: boolean): ForwardQueue | undefined {
    const pipeline = clientOriginOf(responder)?.pipeline;
    if (pipeline === undefined) return undefined;
    let queue = this.#queues.get(pipeline);
    if (queue === undefined) {
      queue = {
        number: this.#nextSequence(),
        leader: null,
        term: 0,
        inFlight: 0,
        isOvertaking: false,
        held: [],
        hasRejection: false,
        lastEffective: 0,
      };
      this.#queues.set(pipeline, queue);
    }
    // `holdForOrder` has ensured that any writes in flight went to the same leader and term.
    queue.leader = this.#context.state.leader;
    queue.term = this.#context.state.term;
    queue.isOvertaking = overtakes;
    queue.inFlight += 1;
    this.#inFlight += 1;
    return queue;
  }

  /** After the last outstanding reply of a queue, resends its held writes in order. */
  #onReply(queue: ForwardQueue): void {
    const { state, clock } = this.#context;
    queue.inFlight -= 1;
    this.#inFlight -= 1;
    if (queue.inFlight > 0 || !this.#blockedQueues.delete(queue)) return;
    const held = queue.held.splice(0).sort((a, b) => a.sequence - b.sequence);
    // The same leader would reject the held writes again, so they wait for the next sweep.
    const mustWait = queue.hasRejection && state.leader === queue.leader && state.term === queue.term;
    queue.hasRejection = false;
    for (const { write } of held) {
      if (write.responder.deadline <= clock.now()) continue; // the client has timed out
      if (mustWait) this.#router.awaitingLeader.push(write);
      else this.#router.route(write);
    }
  }

  takeHeldWrites(): WriteInLane[] {
    const held = [...this.#blockedQueues].flatMap(queue => queue.held.splice(0));
    this.#blockedQueues.clear();
    return held.map(({ write }) => write);
  }

  #queueOf(responder: Responder): ForwardQueue | undefined {
    const pipeline = clientOriginOf(responder)?.pipeline;
    return pipeline === undefined ? undefined : this.#queues.get(pipeline);
  }

  #hold(queue: ForwardQueue, sequence: number, write: WriteInLane): void {
    queue.held.push({ sequence, write });
    this.#blockedQueues.add(queue);
  }

  #nextSequence(): number {
    this.#lastSequence += 1;
    return this.#lastSequence;
  }
}
