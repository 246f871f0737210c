import type { Timer } from '../../../src/ports/clock.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import type { LeaseId } from '../../../src/wire/fields.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { clientOriginOf, ownResponder, type Pipeline } from '../../ports/requests.ts';
import type { PendingRequest } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { PendingWrite } from '../writes/pending-write.ts';
import type { Renewals } from './renewals.ts';

/** A renewal does not wait for others if its lease or its request has less time left than this. */
const MIN_SPARE_MS = 1_000;

type Renewal = PendingRequest<RequestOf<'renew'>>;

interface HeldRenewal extends Renewal {
  /** Set if the renewal may share a request with others. */
  readonly lease: LeaseId | undefined;
}

type Context = Pick<ReplicaContext, 'store' | 'clock' | 'scheduleReadyCycle'>;

/**
 * Collects the renewals of this node's clients for a moment, whatever their protocol, and then routes them together. A
 * batch travels to the leader in one write, and shares one confirmation of its leadership, or one fsync. Within a batch,
 * the renewals of one login also share a request.
 *
 * Waiting pays only in a fleet, in which many connections each renew rarely. So a batch leaves at the end of this
 * event-loop iteration if few connections are renewing, or if one of them has only just had a reply.
 */
export class RenewalBatcher {
  readonly #context: Context;
  readonly #renewals: Pick<Renewals, 'isOpen' | 'timeLeftMs'>;
  readonly #route: (write: PendingWrite) => void;
  #held: HeldRenewal[] = [];
  /** The pipelines with a held renewal, which their later writes must not overtake. */
  readonly #pipelines = new Set<Pipeline>();
  #timer: Timer | undefined;
  #isDue = false;
  /** When each connection last got the reply to a renewal. */
  readonly #repliedAt = new WeakMap<object, { time: number }>();
  /** The connection of the latest renewal, and when that arrived. */
  #last: { time: number } | undefined;
  #lastAt = Number.NEGATIVE_INFINITY;
  /** When the last few connections before that one renewed, oldest first. */
  readonly #earlierAt: number[] = [];

  constructor(
    context: Context,
    renewals: Pick<Renewals, 'isOpen' | 'timeLeftMs'>,
    route: (write: PendingWrite) => void,
  ) {
    this.#context = context;
    this.#renewals = renewals;
    this.#route = route;
  }

  get isWaiting(): boolean {
    return this.#held.length > 0;
  }

  /** Takes every write, and routes at once those that are not batched. */
  submit(write: PendingWrite): void {
    const { request, responder } = write;
    const origin = clientOriginOf(responder);
    const connection = origin?.connection ?? origin?.client;
    const pipeline = origin?.pipeline;
    // A session stores each reply in the replicated state, and `forward: false` asks about this very moment.
    if (request.op === 'renew' && connection && request.session === undefined && request.forward !== false) {
      if (pipeline !== undefined) this.#pipelines.add(pipeline);
      this.#hold(write as Renewal, connection, pipeline === undefined);
      return;
    }
    // Even with ids, a client does not expect its own revocation to fail its renewal.
    if (request.op === 'revoke' || (pipeline !== undefined && this.#pipelines.has(pipeline))) this.#release();
    this.#route(write);
  }

  #hold({ request, responder, until }: Renewal, connection: object, isUnordered: boolean): void {
    const { clock, scheduleReadyCycle } = this.#context;
    const now = clock.now();
    const replied = this.#noteArrival(connection, now);
    const ids = request.lease === undefined ? (request.leases ?? []) : [request.lease];
    let leaseLeftMs = Number.POSITIVE_INFINITY;
    for (const id of ids) leaseLeftMs = Math.min(leaseLeftMs, this.#renewals.timeLeftMs(id));
    // A lease that seems to be gone goes alone, to get its own error.
    const mayShare = isUnordered && ids.length === 1 && leaseLeftMs > 0;
    const { deadline, origin, login, certificateName } = responder;
    const reply = (outcome: Outcome): void => {
      replied.time = clock.now();
      responder.reply(outcome);
    };
    const count = this.#held.push({
      request,
      responder: { deadline, origin, login, certificateName, reply },
      until,
      lease: mayShare ? ids[0] : undefined,
    });
    const windowMs = THRESHOLDS.renewalBatchMs;
    const crowdedSince = this.#earlierAt.at(-THRESHOLDS.fleetConnections) ?? Number.NEGATIVE_INFINITY;
    const isInFleet = now - crowdedSince < windowMs && now - replied.time >= windowMs;
    if (count >= THRESHOLDS.renewalsPerBatch) this.#release();
    else if (isInFleet && Math.min(leaseLeftMs, deadline - now) > MIN_SPARE_MS)
      this.#timer ??= clock.after(windowMs, () => this.#release());
    else {
      this.#isDue = true;
      scheduleReadyCycle();
    }
  }

  /** Returns the connection's entry in `#repliedAt`. That also stands for the connection, without keeping it alive. */
  #noteArrival(connection: object, now: number): { time: number } {
    let replied = this.#repliedAt.get(connection);
    if (replied === undefined) {
      replied = { time: Number.NEGATIVE_INFINITY };
      this.#repliedAt.set(connection, replied);
    }
    if (replied !== this.#last) this.#earlierAt.push(this.#lastAt);
    if (this.#earlierAt.length > THRESHOLDS.fleetConnections) this.#earlierAt.shift();
    this.#last = replied;
    this.#lastAt = now;
    return replied;
  }

  /** Called at the start of each Ready cycle. */
  releaseIfDue(): void {
    if (this.#isDue) this.#release();
  }

  takeAll(): HeldRenewal[] {
    const held = this.#held;
    this.#held = [];
    this.#pipelines.clear();
    this.#timer?.stop();
    this.#timer = undefined;
    this.#isDue = false;
    return held;
  }

  #release(): void {
    if (!this.isWaiting) return;
    const groups = new Map<string, HeldRenewal[]>();
    for (const renewal of this.takeAll()) {
      if (renewal.lease === undefined) {
        this.#route(renewal);
        continue;
      }
      const { login, certificateName } = renewal.responder;
      // One lease that is not open would take its whole request through the log.
      const isOpen = this.#renewals.isOpen(this.#context.store.leases.get(renewal.lease));
      const key = `${isOpen} ${login} ${renewal.request.timeout} ${certificateName}`;
      const group = groups.get(key);
      if (group === undefined) groups.set(key, [renewal]);
      else group.push(renewal);
    }
    for (const group of groups.values())
      this.#route(group.length === 1 ? (group[0] as Renewal) : this.#merge(group));
  }

  /** One request for renewals that have the same login and timeout, and one lease each. Each of them still times out on its own. */
  #merge(group: readonly HeldRenewal[]): Renewal {
    const { responder } = group[0] as Renewal;
    const leases = group.map(({ lease }) => lease as LeaseId);
    const reply = (outcome: Outcome): void => {
      for (const [index, renewal] of group.entries()) {
        if (outcome.ok)
          this.#replyWithTtl(renewal, outcome.rev, (outcome as ReplyOf<'renew'>).ttls?.[index] ?? 0);
        else renewal.responder.reply(outcome);
      }
    };
    const deadline = Math.max(...group.map(renewal => renewal.responder.deadline));
    const { login, certificateName } = responder;
    return {
      request: { op: 'renew', leases },
      responder: ownResponder({ deadline, login, certificateName, reply }),
      until: Math.max(...group.map(({ until }) => until)),
    };
  }

  #replyWithTtl(renewal: Renewal, rev: number, ttl: number): void {
    const { lease } = renewal.request;
    if (lease === undefined) renewal.responder.reply({ ok: true, rev, ttls: [ttl] });
    // A TTL of 0 does not say whether the lease is gone or forbidden. Sent alone, the renewal gets its own error.
    else if (ttl === 0) this.#route(renewal);
    else renewal.responder.reply({ ok: true, rev, lease, ttl });
  }
}
