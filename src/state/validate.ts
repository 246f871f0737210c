import { rangeOf } from '../kv/key-range.ts';
import type { Validation } from '../schema/key-schema.ts';
import { checkValue, MAX_WORK_PER_REQUEST, within } from '../schema/write-validation.ts';
import { byCodePoint } from '../wire/key-order.ts';
import type { RequestOf } from '../wire/ops.ts';
import type { Violation } from '../wire/policy-ops.ts';
import type { ReplyOf } from '../wire/replies.ts';
import type { Store, Work } from './store.ts';

/** Keeps a reply well below the size of a line. */
const MAX_VIOLATIONS_PER_PAGE = 100;
/** A page ends after this much work (see `ValueRule.workFor`), so that it does not time out. */
const MAX_WORK_PER_PAGE = 5_000_000;
const WORK_PER_KEY = 100;

/** Validates one value without writing it, or a page of the stored keys. This read never affects replicated state. */
export function* validate(store: Store, query: RequestOf<'validate'>): Work<ReplyOf<'validate'>> {
  const validation = query.key === undefined ? validatePage(store, query) : validateKey(store, query);
  for (let step = validation.next(); ; step = validation.next()) {
    if (step.done) return { ok: true, rev: store.rev, ...step.value };
    yield;
  }
}

type Page = Pick<ReplyOf<'validate'>, 'violations' | 'next'>;

function* validateKey(store: Store, { key = '', value = '' }: RequestOf<'validate'>): Validation<Page> {
  return {
    violations: yield* violationsOf(store, key, value, { workLeft: MAX_WORK_PER_REQUEST }),
    next: null,
  };
}

function* validatePage(store: Store, { prefix = '', after }: RequestOf<'validate'>): Validation<Page> {
  const violations: Violation[] = [];
  const { from, to } = rangeOf({ prefix });
  let work = 0;
  let last: string | undefined;
  const start = after !== undefined && byCodePoint(after, from) > 0 ? after : from;
  for (const [key, { value }] of store.entriesInRange({ from: start, to })) {
    if (key === after) continue;
    const isFull = work >= MAX_WORK_PER_PAGE || violations.length >= MAX_VIOLATIONS_PER_PAGE;
    if (isFull && last !== undefined) return { violations, next: last };
    const budget = { workLeft: MAX_WORK_PER_REQUEST };
    violations.push(...(yield* violationsOf(store, key, value, budget)));
    work += WORK_PER_KEY + MAX_WORK_PER_REQUEST - budget.workLeft;
    last = key;
    yield WORK_PER_KEY;
  }
  return { violations, next: null };
}

/** Only the first violation, which is the one that a write would be rejected for. */
function* violationsOf(
  store: Store,
  key: string,
  value: string,
  budget: { workLeft: number },
): Validation<Violation[]> {
  for (const policy of store.policies.schemasOf(key)) {
    const found = yield* within(budget, checkValue(policy, key, value));
    if (found === undefined)
      return [{ key, prefix: policy.prefix, rule: 'limit', reason: 'is too large to be validated' }];
    if (found.length > 0) return found;
  }
  return [];
}
