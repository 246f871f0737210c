import { applyOperation, EMPTY_REGISTER, type Operation, type Register } from './register.ts';

export type Verdict =
  | { readonly ok: true; readonly steps: number }
  | {
      readonly ok: false;
      /** The key with the shortest non-linearizable history. */
      readonly key: string;
      /** The search took too many steps. This counts as a failure. */
      readonly isUndecided: boolean;
      readonly explanation: string;
      readonly steps: number;
    };

/** The search limit for each key. */
const DEFAULT_MAX_STEPS = 2_000_000;

/**
 * Checks whether a history is linearizable: whether some order of all operations explains every result, with each
 * operation taking effect at one moment between its invocation and its return.
 *
 * This is the search of Wing and Gong, with Lowe's cache. It tries every operation that may be next, and backtracks if none
 * fits. The cache has each set of completed operations with its state, so that none is tried twice. Keys are independent, so
 * each has its own search. An operation with an unknown outcome may happen at any later time, or never.
 */
export function checkLinearizable(history: readonly Operation[], options: { steps?: number } = {}): Verdict {
  const bySize = [...groupByKey(history)].sort(([, a], [, b]) => a.length - b.length);
  let steps = 0;
  for (const [key, operations] of bySize) {
    const search = new Search(operations, options.steps ?? DEFAULT_MAX_STEPS);
    const outcome = search.run();
    steps += search.steps;
    if (outcome !== 'linearizable') {
      const isUndecided = outcome === 'undecided';
      return { ok: false, key, isUndecided, explanation: explain(key, search, isUndecided), steps };
    }
  }
  return { ok: true, steps };
}

export function groupByKey(history: readonly Operation[]): Map<string, Operation[]> {
  const keys = new Map(history.map(({ key }): [string, Operation[]] => [key, []]));
  for (const operation of history) keys.get(operation.key)?.push(operation);
  return keys;
}

/** A backtracking point: the operation that was tried, the state before it, and the remaining candidates. */
interface Choice {
  readonly chosen: number;
  readonly register: Register;
  readonly lastDone: number;
  readonly others: readonly number[];
}

class Search {
  /** Sorted by invocation time. */
  readonly operations: readonly Operation[];
  readonly #maxSteps: number;
  readonly #remaining: RemainingList;
  readonly #visited = new Set<string>();
  readonly #choices: Choice[] = [];
  /** The number of required operations (those with a known outcome) that are not linearized yet. */
  #requiredCount: number;
  /** The highest index among the operations that are linearized so far. */
  #maxLinearizedIndex = -1;
  #register: Register = EMPTY_REGISTER;
  steps = 0;
  /** The longest linearizable prefix found, the register after it, and the candidates at that point. */
  longest: readonly number[] = [];
  longestRegister: Register = EMPTY_REGISTER;
  longestNext: readonly number[];

  constructor(operations: readonly Operation[], maxSteps: number) {
    this.operations = operations.filter(affectsLinearizability).sort((a, b) => a.invoked - b.invoked);
    this.#maxSteps = maxSteps;
    this.#remaining = new RemainingList(this.operations.length);
    this.#requiredCount = this.operations.filter(isRequired).length;
    this.longestNext = this.#candidates();
  }

  run(): 'linearizable' | 'not linearizable' | 'undecided' {
    let candidates: readonly number[] = this.#candidates();
    while (this.#requiredCount > 0) {
      if (this.steps >= this.#maxSteps) return 'undecided';
      const [next, ...others] = candidates;
      if (next !== undefined) {
        candidates = this.#tryOperation(next, others) ? this.#candidates() : others;
        continue;
      }
      const last = this.#choices.pop();
      if (last === undefined) return 'not linearizable';
      this.#undo(last);
      candidates = last.others;
    }
    return 'linearizable';
  }

  /**
   * The operations that may be linearized next: those invoked before the earliest return of a remaining required
   * operation. Required operations come first.
   */
  #candidates(): readonly number[] {
    const required: number[] = [];
    const optional: number[] = [];
    let deadline = Number.POSITIVE_INFINITY;
    for (const index of this.#remaining) {
      const operation = this.#operation(index);
      if (operation.invoked > deadline) break;
      if (!isRequired(operation)) {
        optional.push(index);
        continue;
      }
      required.push(index);
      deadline = Math.min(deadline, operation.returned);
    }
    const readOnly = required.find(index => this.#isMatchingRead(index));
    if (readOnly !== undefined) return [readOnly];
    return [...this.#withOneRemoval(this.#withLowestRevision(required)), ...optional];
  }

  /**
   * Successful unconditional removals can swap places, so only the one that returned first has to be tried. Otherwise
   * the search would try every subset of those that an outage has held up.
   */
  #withOneRemoval(required: readonly number[]): readonly number[] {
    const [, ...later] = required
      .filter(index => isPlainRemoval(this.#operation(index)))
      .sort((a, b) => this.#operation(a).returned - this.#operation(b).returned);
    return required.filter(index => !later.includes(index));
  }

  /**
   * Whether an operation changes nothing, and its result fits the current state. Such an operation can always happen now, since
   * it does not affect the others. So no other candidate has to be tried.
   */
  #isMatchingRead(index: number): boolean {
    const operation = this.#operation(index);
    if (!isReadOnly(operation)) return false;
    const { mod, floor } = this.#register;
    const after = applyOperation(this.#register, operation);
    return after !== undefined && after.mod === mod && after.floor === floor;
  }

  /** Revisions only grow, so an operation cannot precede a candidate that observed a lower revision. */
  #withLowestRevision(required: readonly number[]): readonly number[] {
    const revision = (index: number) => observedRevision(this.#operation(index)) ?? 0;
    const revisions = required.map(revision).filter(mod => mod > 0);
    const minRevision = Math.min(...revisions);
    return required.filter(index => revision(index) <= minRevision).sort((a, b) => revision(b) - revision(a));
  }

  #operation(index: number): Operation {
    const operation = this.operations[index];
    if (operation === undefined) throw new Error(`there is no operation ${index}`);
    return operation;
  }

  /** Tries an operation. Fails if it does not fit, or if the same state was reached before. */
  #tryOperation(chosen: number, others: readonly number[]): boolean {
    this.steps += 1;
    const after = applyOperation(this.#register, this.#operation(chosen));
    if (after === undefined) return false;
    const lastDone = Math.max(this.#maxLinearizedIndex, chosen);
    this.#remaining.remove(chosen);
    const cacheKey = this.#cacheKey(after, lastDone);
    if (this.#visited.has(cacheKey)) {
      this.#remaining.restore(chosen);
      return false;
    }
    this.#visited.add(cacheKey);
    this.#choices.push({ chosen, register: this.#register, lastDone: this.#maxLinearizedIndex, others });
    this.#register = after;
    this.#maxLinearizedIndex = lastDone;
    if (isRequired(this.#operation(chosen))) this.#requiredCount -= 1;
    if (this.#choices.length > this.longest.length) {
      this.longest = this.#choices.map(choice => choice.chosen);
      this.longestRegister = after;
      this.longestNext = this.#candidates();
    }
    return true;
  }

  #undo({ chosen, register, lastDone }: Choice): void {
    this.#remaining.restore(chosen);
    this.#register = register;
    this.#maxLinearizedIndex = lastDone;
    if (isRequired(this.#operation(chosen))) this.#requiredCount += 1;
  }

  /** The key for the cache: the operations that are not done yet, which are few, and the state. */
  #cacheKey({ value, mod, floor, isUnobserved }: Register, lastDone: number): string {
    const remaining: number[] = [];
    for (const index of this.#remaining) {
      if (index > lastDone) break;
      remaining.push(index);
    }
    return `${lastDone} ${remaining.join(' ')} ${mod} ${floor} ${isUnobserved} ${value === null ? '' : `=${value}`}`;
  }
}

/** A linked list of the operations that are not linearized yet. Removals can be undone for backtracking. */
class RemainingList {
  readonly #next: number[];
  readonly #previous: number[];
  readonly #end: number;

  constructor(count: number) {
    // One extra slot is the sentinel of the circular list.
    this.#next = Array.from({ length: count + 1 }, (_, index) => (index + 1) % (count + 1));
    this.#previous = Array.from({ length: count + 1 }, (_, index) => (index + count) % (count + 1));
    this.#end = count;
  }

  remove(index: number): void {
    this.#link(this.#previous[index] ?? 0, this.#next[index] ?? 0);
  }

  /** Undoes the latest `remove` that is not undone yet. */
  restore(index: number): void {
    this.#next[this.#previous[index] ?? 0] = index;
    this.#previous[this.#next[index] ?? 0] = index;
  }

  #link(a: number, b: number): void {
    this.#next[a] = b;
    this.#previous[b] = a;
  }

  *[Symbol.iterator](): Generator<number> {
    for (let index = this.#next[this.#end] ?? 0; index !== this.#end; index = this.#next[index] ?? 0)
      yield index;
  }
}

/** The key's revision that an operation observed, if any. */
function observedRevision({ result }: Operation): number | undefined {
  return result.kind === 'ok' || result.kind === 'conflict' ? result.mod : undefined;
}

function isRequired({ result }: Operation): boolean {
  return result.kind !== 'unknown';
}

function isPlainRemoval({ action, result }: Operation): boolean {
  return action.op === 'remove' && action.if === undefined && result.kind === 'ok' && result.removed === 1;
}

function isReadOnly({ action, result }: Operation): boolean {
  if (result.kind === 'conflict') return true;
  return result.kind === 'ok' && (action.op === 'get' || result.removed === 0);
}

/** False for an operation that definitely had no effect and returned nothing, which the search can skip. */
function affectsLinearizability({ action, result }: Operation): boolean {
  return result.kind !== 'failed' && !(result.kind === 'unknown' && action.op === 'get');
}

const MAX_EXPLAINED_OPERATIONS = 10;

function explain(key: string, search: Search, isUndecided: boolean): string {
  const { operations, longest, longestRegister, longestNext, steps } = search;
  const formatLine = (index: number): string => {
    const operation = operations[index];
    return operation === undefined ? '' : `  ${formatOperation(operation)}`;
  };
  const { value, mod, floor } = longestRegister;
  const state =
    value === null ? 'absent' : `${JSON.stringify(value)} at ${mod ?? `some revision above ${floor}`}`;
  return [
    isUndecided
      ? `${key}: undecided after ${steps} steps, which counts as a failure`
      : `${key}: no order of its ${operations.length} operations explains what the clients saw`,
    `the longest sequence that fits has ${longest.length} operations, and ends with`,
    ...longest.slice(-MAX_EXPLAINED_OPERATIONS).map(formatLine),
    `after which the key is ${state}; next would have to be one of`,
    ...longestNext.map(formatLine),
  ].join('\n');
}

function formatOperation({ client, action, invoked, returned, result }: Operation): string {
  const value = action.op === 'set' ? ` ${JSON.stringify(action.value)}` : '';
  const condition = action.op !== 'get' && action.if !== undefined ? ` if ${JSON.stringify(action.if)}` : '';
  const { kind, ...details } = result;
  const until = kind === 'unknown' ? '…' : `${returned}`;
  const outcome = Object.keys(details).length > 0 ? `${kind} ${JSON.stringify(details)}` : kind;
  return `[${invoked}, ${until}] ${client}: ${action.op}${value}${condition} -> ${outcome}`;
}
