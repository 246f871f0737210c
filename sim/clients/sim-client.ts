import type { KeyWrite, RequestOf } from '../../src/wire/ops.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import type { History, OutcomeCounts } from '../checks/history.ts';
import { markCondition, markOf } from '../checks/ledger.ts';
import type { Action, Condition, Result } from '../checks/register.ts';
import { MS } from '../world/event-loop.ts';
import { type AttemptResult, type ClientContext, RequestSender } from './attempt.ts';

export interface Workload {
  readonly keys: readonly string[];
  /** The maximum number of pending operations, and the mean pause between two operations. */
  readonly maxPending: number;
  readonly meanPauseUs: number;
  /** The share of values that are large; 0 by default. */
  readonly largeShare?: number;
}

export interface SimClientOptions extends ClientContext, Workload {
  readonly name: string;
  readonly history: History;
  readonly tally: OutcomeCounts;
}

/** An operation on one key that the linearizability checker supports. */
export type KeyRequest = RequestOf<'get'> | KeyWrite;

export const LARGE_VALUE_CHARS = 100_000;

/** The retry limit for an operation that failed definitely. */
const MAX_ATTEMPTS = 3;

/** A client that sends many operations in parallel to random nodes, and records their outcomes. */
export class SimClient {
  readonly #options: SimClientOptions;
  readonly attempts: RequestSender;
  #count = 0;
  /** The last mod revision that this client saw for each key, for use in conditions. */
  readonly #modRevisions = new Map<string, number>();

  constructor(options: SimClientOptions) {
    this.#options = options;
    this.attempts = new RequestSender(options);
    this.attempts.repeat(options.meanPauseUs, () => {
      if (this.attempts.size < options.maxPending)
        this.#sendWithRetries(this.#randomRequest(this.#nextMark()), MAX_ATTEMPTS);
    });
  }

  #nextMark(): string {
    this.#count += 1;
    return `${this.#options.name}.${this.#count}`;
  }

  #sendWithRetries(request: KeyRequest, attemptsLeft: number): void {
    const { timeline, rng } = this.#options;
    const invoked = timeline.now;
    this.attempts.send(request, attemptResult => {
      this.#record(request, attemptResult, invoked);
      const { outcome } = attemptResult;
      this.#recordMod(request, outcome);
      const mayRetry = outcome?.ok === false && outcome.error.definite && outcome.error.retry;
      if (!mayRetry || attemptsLeft === 1 || this.attempts.isStopped) return;
      timeline.after(50 * MS + rng.exponential(100 * MS), () => {
        this.#sendWithRetries(withNewMark(request, this.#nextMark()), attemptsLeft - 1);
      });
    });
  }

  #record(request: KeyRequest, attemptResult: AttemptResult, invoked: number): void {
    const { tally, history, name, timeline } = this.#options;
    if (attemptResult.kind === 'refused') {
      tally.rejected += 1;
      return;
    }
    const result = resultOf(request, attemptResult.outcome);
    if (request.op === 'get' && request.read === 'stale') {
      tally.stale += 1;
      return;
    }
    tally[COUNTER_BY_RESULT[result.kind]] += 1;
    const mark = request.op === 'get' ? undefined : markOf(request);
    const times = { invoked, returned: timeline.now };
    history.add({ client: name, key: request.key ?? '', action: actionOf(request), ...times, result }, mark);
  }

  #randomRequest(mark: string): KeyRequest {
    const { rng, keys, largeShare = 0 } = this.#options;
    const key = rng.pick(keys);
    const timeout = rng.pick([500, 1_000, 2_000, 5_000]);
    const roll = rng.next();
    if (roll < 0.3) return { op: 'get', key, timeout };
    if (roll < 0.38) return { op: 'get', key, timeout, read: 'stale' };
    const conditions = rng.chance(0.3) ? [this.#condition(key), markCondition(mark)] : [markCondition(mark)];
    if (roll > 0.9) return { op: 'remove', key, timeout, if: conditions };
    const isLarge = largeShare > 0 && rng.chance(largeShare);
    const padding = isLarge ? LARGE_VALUE_CHARS : rng.chance(0.05) ? rng.below(2_000) : rng.below(40);
    return { op: 'set', key, value: `${mark} ${'x'.repeat(padding)}`, timeout, if: conditions };
  }

  #condition(key: string): Condition {
    return this.#options.rng.chance(0.8) ? { mod: this.#modRevisions.get(key) ?? 0 } : { absent: true };
  }

  #recordMod(request: KeyRequest, outcome: Outcome | undefined): void {
    if (outcome?.ok !== true || request.key === undefined) return;
    this.#modRevisions.set(request.key, Number(outcome.mod ?? 0));
  }
}

const COUNTER_BY_RESULT = {
  ok: 'done',
  conflict: 'conflict',
  failed: 'rejected',
  unknown: 'unknown',
} as const;

/** Converts a reply to a result for the linearizability checker. */
export function resultOf(request: Pick<Action, 'op'>, outcome: Outcome | undefined): Result {
  if (outcome === undefined) return { kind: 'unknown' };
  if (!outcome.ok) {
    const { code, definite, mod } = outcome.error;
    if (code === 'CONFLICT') return { kind: 'conflict', mod: Number(mod) };
    return { kind: definite ? 'failed' : 'unknown' };
  }
  if (request.op === 'remove') return { kind: 'ok', removed: Number(outcome.removed) };
  const mod = Number(outcome.mod);
  return request.op === 'get'
    ? { kind: 'ok', value: outcome.value as string | null, mod }
    : { kind: 'ok', mod };
}

/** The operation for the linearizability checker, without the mark, since that condition always holds. */
function actionOf(request: KeyRequest): Action {
  if (request.op === 'get') return { op: 'get' };
  const condition = request.if?.find(({ key }) => key === undefined) as Condition | undefined;
  const conditionField = condition === undefined ? {} : { if: condition };
  return request.op === 'set'
    ? { op: 'set', value: request.value, ...conditionField }
    : { op: 'remove', ...conditionField };
}

/**
 * Copies a request with a new mark, since the ledger forbids the mark of a definitely failed attempt from committing.
 */
function withNewMark(request: KeyRequest, mark: string): KeyRequest {
  if (request.op === 'get') return request;
  return { ...request, if: [...(request.if ?? []).slice(0, -1), markCondition(mark)] };
}
