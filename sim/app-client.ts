import { COMMAND_LEVELS } from '../src/state/command-levels.ts';
import type { WriteRequest } from '../src/wire/ops.ts';
import type { Outcome } from '../src/wire/reply.ts';
import { AppRequests } from './app-requests.ts';
import { type AttemptResult, RequestSender } from './attempt.ts';
import { MS } from './event-loop.ts';
import { markOf } from './ledger.ts';
import { actionOf, COUNTER_BY_RESULT, resultOf, type SimClientOptions } from './sim-client.ts';

const MAX_ATTEMPTS = 25;
/** The feature level from which a write may acknowledge earlier replies. */
const SESSION_ACK_LEVEL = COMMAND_LEVELS['set answered'] ?? Number.POSITIVE_INFINITY;

interface PendingWrite {
  readonly request: WriteRequest;
  readonly minRev: number;
  readonly invoked: number;
  readonly onOutcome: (outcome: Outcome) => void;
}

/**
 * An application with a session and leases. It retries each write until it gets a reply, so the session must deduplicate
 * the retries.
 */
export class AppClient {
  readonly #options: SimClientOptions;
  readonly #requests: AppRequests;
  readonly attempts: RequestSender;
  #session: number | undefined;
  #isOpening = false;
  #seq = 0;
  /** The sequence numbers of pending writes, in ascending order. */
  readonly #pendingSeqs = new Set<number>();

  constructor(options: SimClientOptions) {
    this.#options = options;
    this.#requests = new AppRequests(options.name, options.rng, options.keys);
    this.attempts = new RequestSender(options);
    this.attempts.repeat(options.meanPauseUs, () => {
      if (this.#session === undefined) this.#openSession();
      else if (this.#pendingSeqs.size < options.maxPending) this.#sendNextRequest(this.#session);
    });
  }

  #openSession(): void {
    if (this.#isOpening) return;
    this.#isOpening = true;
    const ttl = this.#options.rng.pick([2, 5, 20]);
    this.attempts.send({ op: 'session', ttl, timeout: 1_000 }, ({ outcome }) => {
      this.#isOpening = false;
      if (outcome?.ok === true) this.#session = Number(outcome.session);
    });
  }

  #sendNextRequest(session: number): void {
    const { rng, timeline, replyChecker } = this.#options;
    if (rng.chance(0.15)) {
      this.attempts.send(this.#requests.nextRead(), () => {});
      return;
    }
    const request = this.#requests.nextWrite(timeline.now);
    const onOutcome = (outcome: Outcome) => this.#requests.recordOutcome(request, outcome, timeline.now);
    const common = { minRev: replyChecker.minRev, invoked: timeline.now, onOutcome };
    if (rng.chance(0.1) && (request.op === 'grant' || request.op === 'txn')) {
      // Without a session, a write is never retried.
      const sessionless = request.op === 'txn' ? this.#requests.withMark(request) : request;
      this.attempts.send(sessionless, ({ outcome }) => outcome && onOutcome(outcome));
      return;
    }
    this.#seq += 1;
    this.#pendingSeqs.add(this.#seq);
    const sessionFields = { session, seq: this.#seq, ...this.#ackField() };
    this.#sendWithRetries({ ...common, request: { ...request, ...sessionFields } }, MAX_ATTEMPTS);
  }

  /** Writes with an even `seq` acknowledge the replies received so far. */
  #ackField(): { readonly answered?: number } {
    const [lowest = this.#seq] = this.#pendingSeqs;
    const supportsAck = this.#options.nodes.some(
      ({ replica }) => (replica?.store.level ?? 0) >= SESSION_ACK_LEVEL,
    );
    return supportsAck && lowest > 1 && this.#seq % 2 === 0 ? { answered: lowest - 1 } : {};
  }

  /** Retries a session write until its outcome is known. */
  #sendWithRetries(pending: PendingWrite, attemptsLeft: number): void {
    const { timeline, rng } = this.#options;
    const { request, minRev } = pending;
    const onResult = ({ outcome }: AttemptResult) => {
      const isFinal =
        outcome !== undefined && (outcome.ok || (outcome.error.definite && !outcome.error.retry));
      if (isFinal || attemptsLeft === 1 || this.attempts.isStopped) {
        this.#pendingSeqs.delete(request.seq ?? 0);
        this.#recordOutcome(pending, isFinal ? outcome : undefined);
        return;
      }
      timeline.after(20 * MS + rng.exponential(100 * MS), () =>
        this.#sendWithRetries(pending, attemptsLeft - 1),
      );
    };
    this.attempts.send(request, onResult, { minRev });
    // Occasionally resend a write while the first attempt is still pending.
    if (rng.chance(0.03)) this.attempts.send(request, () => {}, { minRev });
  }

  #recordOutcome({ request, invoked, onOutcome }: PendingWrite, outcome: Outcome | undefined): void {
    const { tally, history, name, timeline, keys } = this.#options;
    if (outcome !== undefined) onOutcome(outcome);
    const isExpired = outcome?.ok === false && outcome.error.code === 'SESSION_EXPIRED';
    if (isExpired && request.session === this.#session) this.#session = undefined;
    if (request.op !== 'set' && request.op !== 'remove') return;
    const { key = '' } = request;
    if (!keys.includes(key)) return;
    // An earlier attempt may have been applied before the session expired.
    const result = resultOf(request, isExpired ? undefined : outcome);
    tally[COUNTER_BY_RESULT[result.kind]] += 1;
    const times = { invoked, returned: timeline.now };
    history.add({ client: name, key, action: actionOf(request), ...times, result }, markOf(request));
  }
}
