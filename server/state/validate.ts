import { encryptsKey, findPlainPart } from '../../config/document/encrypted.ts';
import { directoriesOf, type OutlineLookup } from '../../config/document/outline.ts';
import { rootKeyOf } from '../../config/document/paths.ts';
import { documentViolations } from '../../config/schema/document-validation.ts';
import type { KeyView } from '../../config/schema/key-view.ts';
import { outlinesOf } from '../../config/schema/stored-outlines.ts';
import {
  type Budget,
  MAX_WORK_PER_REQUEST,
  type Validation,
  withinBudget,
} from '../../config/schema/work.ts';
import { checkValue } from '../../config/schema/write-validation.ts';
import { rangeOf } from '../../src/kv/key-range.ts';
import { prefixesOverlap } from '../../src/wire/binary-key.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import type { RequestOf } from '../../src/wire/ops.ts';
import type { Violation } from '../../src/wire/policy-ops.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import { excerpt } from '../../src/wire/text.ts';
import type { Store } from './store.ts';
import type { Work } from './work.ts';

/** Keeps a reply well below `LIMITS.line`. */
const MAX_VIOLATIONS_PER_PAGE = 100;
/** A page ends after this much work (see `config/schema/work.ts`), so that it does not time out. */
const MAX_WORK_PER_PAGE = 5_000_000;
const WORK_PER_KEY = 100;

/** Validates one value without writing it, or a page of the stored keys. This read never affects replicated state. */
export function* validate(
  store: Store,
  query: RequestOf<'validate'>,
  login?: number,
): Work<ReplyOf<'validate'>> {
  const page = yield* query.key === undefined ? validatePage(store, query, login) : validateKey(store, query);
  return { ok: true, rev: store.rev, ...page };
}

type Page = Pick<ReplyOf<'validate'>, 'violations' | 'next'>;

function* validateKey(store: Store, { key = '', value = '' }: RequestOf<'validate'>): Validation<Page> {
  return {
    violations: yield* violationsOf(store, key, value, { workLeft: MAX_WORK_PER_REQUEST }),
    next: null,
  };
}

function* validatePage(
  store: Store,
  { prefix = '', after }: RequestOf<'validate'>,
  login?: number,
): Validation<Page> {
  const violations = after ? [] : yield* violationsAbove(store, prefix, login);
  const { from, to } = rangeOf({ prefix });
  const outlines = outlinesOf(store);
  let work = 0;
  let last: string | undefined;
  const start = after !== undefined && byCodePoint(after, from) > 0 ? after : from;
  for (const [key, { value }] of store.entriesInRange({ from: start, to })) {
    if (key === after) continue;
    const isFull = work >= MAX_WORK_PER_PAGE || violations.length >= MAX_VIOLATIONS_PER_PAGE;
    if (isFull && last !== undefined) return { violations, next: last };
    const budget = { workLeft: MAX_WORK_PER_REQUEST };
    violations.push(...(yield* violationsOf(store, key, value, budget, outlines)));
    work += WORK_PER_KEY + MAX_WORK_PER_REQUEST - budget.workLeft;
    last = key;
    yield WORK_PER_KEY;
  }
  return { violations: [...violations, ...(yield* violationsOfDocuments(store, prefix))], next: null };
}

/**
 * Validates the key `/app`, which the schema of `/app/` also covers. A JSON object there, or further up, can also have
 * members that must be encrypted. Reading these keys needs a permission of its own.
 */
function* violationsAbove(store: Store, prefix: string, login: number | undefined): Validation<Violation[]> {
  const policy = store.policies.get(prefix);
  const violations: Violation[] = [];
  for (const directory of directoriesOf(prefix)) {
    const key = rootKeyOf(directory);
    const value = store.get(key)?.value;
    if (value === undefined || store.access.checkPermission(login, { op: 'get', key }) !== undefined)
      continue;
    if (directory === prefix && policy?.schema !== undefined)
      violations.push(...(yield* violationsOf(store, key, value, { workLeft: MAX_WORK_PER_REQUEST })));
    else if (policy?.encrypt !== undefined) violations.push(...(yield* plainTextIn(store, key, value)));
  }
  return violations;
}

function* plainTextIn({ policies }: Store, key: string, value: string): Validation<Violation[]> {
  const search = findPlainPart(policies.encrypting, key, value);
  let step = search.next();
  for (; !step.done; step = search.next()) yield WORK_PER_KEY;
  const plainKey = step.value?.key;
  if (plainKey === undefined) return [];
  // A value with too many members is one part, which no single policy may encrypt.
  const policy = policies.encrypting.findLast(policy => encryptsKey([policy], plainKey));
  const member = plainKey === key ? '' : `at ${excerpt(plainKey.slice(key.length))} `;
  return [{ key, prefix: policy?.prefix ?? '', rule: 'encrypt', reason: `${member}must be encrypted` }];
}

/** The violations of rules that involve several keys, limited to those reported for keys with this prefix. */
function* violationsOfDocuments(store: Store, prefix: string): Validation<Violation[]> {
  const violations: Violation[] = [];
  for (const policy of store.policies.withSchemas()) {
    if (violations.length >= MAX_VIOLATIONS_PER_PAGE) break;
    if (!policy.isStandard || !prefixesOverlap(policy.prefix, prefix)) continue;
    const room = MAX_VIOLATIONS_PER_PAGE - violations.length;
    violations.push(
      ...(yield* documentViolations(policy, keyViewOf(store), key => key.startsWith(prefix), room)),
    );
  }
  return violations;
}

export function keyViewOf(store: Store): KeyView {
  return {
    get: key => store.get(key),
    entriesWithPrefix: prefix => store.entriesInRange(rangeOf({ prefix })),
  };
}

/** Only the first violation, which is the one that a write would be rejected for. */
function* violationsOf(
  store: Store,
  key: string,
  value: string,
  budget: Budget,
  outlines: OutlineLookup = outlinesOf(store),
): Validation<Violation[]> {
  const plain = store.policies.encrypting.length === 0 ? [] : yield* plainTextIn(store, key, value);
  if (plain.length > 0) return plain;
  for (const policy of store.policies.schemasOf(key)) {
    const found = yield* withinBudget(budget, checkValue(policy, key, value, outlines));
    if (found === undefined)
      return [{ key, prefix: policy.prefix, rule: 'limit', reason: 'is too large to be validated' }];
    if (found.length > 0) return found;
  }
  return [];
}
