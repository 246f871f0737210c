/*
 * Rollback and promotion. Both compare a target with the state that it should have, and commit the differences in one
 * transaction, on the condition that the target is still as it was read.
 */
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import { isLargeValue } from '../../src/wire/fields.ts';
import { jsonBytesOf } from '../../src/wire/json.ts';
import type { Condition, KeyOp } from '../../src/wire/key-ops.ts';
import { matchesKeyPattern } from '../../src/wire/key-pattern.ts';
import { LARGE_LIMITS, LIMITS } from '../../src/wire/limits.ts';
import { ClientError, localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { ClientContext } from './context.ts';
import {
  alignSelections,
  baseOf,
  compareStates,
  type Diff,
  type Difference,
  type KeySelection,
  type KeyState,
  readState,
} from './diff.ts';

/** The writes that make a target equal to another state. Nothing is written until `apply` is called. */
export interface ChangePlan extends Diff {
  /** The revision at which the target was read. */
  readonly rev: number;
  /**
   * Commits all differences in one revision, and resolves with that revision. If a key of the target that has no lease
   * was created, written or removed since the plan was made, it rejects with CONFLICT and writes nothing.
   */
  apply(options?: ApplyOptions): Promise<{ readonly rev: number }>;
}

export interface PromotePlan extends ChangePlan {
  /** The patterns of `exclude` that match no key of the source or the target, and so may be mistyped. */
  readonly unmatchedPatterns: readonly string[];
}

export interface ApplyOptions extends CallOptions {
  /** The reason for the change, which the history records. */
  readonly message?: string;
}

export interface PromoteOptions extends CallOptions {
  /** Patterns such as `db/*` for paths that are neither copied nor removed. */
  readonly exclude?: readonly string[];
  /** Also remove the keys of the target that the source does not have. */
  readonly prune?: boolean;
}

/** Leaves room in the request line for the conditions, the message and the envelope. */
const RESERVED_BYTES = 32_768;
/** One transaction holds the others, each with as many writes as it may have. */
const MAX_PLAN_KEYS = LIMITS.operations ** 2;

export async function planRollback(
  context: ClientContext,
  keys: KeySelection,
  when: number | Date,
  options: CallOptions = {},
): Promise<ChangePlan> {
  if (typeof when !== 'number' && !(when instanceof Date))
    throw localError('BAD_REQUEST', 'a rollback needs a revision or a Date', { op: 'range' });
  const past = await readState(context, keys, options, when);
  const target = await readState(context, keys, options);
  return planOf(context, target, compareStates(target, past));
}

export async function planPromote(
  context: ClientContext,
  sourceKeys: KeySelection,
  targetKeys: KeySelection,
  { exclude = [], prune = false, ...options }: PromoteOptions = {},
): Promise<PromotePlan> {
  if (!Array.isArray(exclude) || exclude.some(pattern => typeof pattern !== 'string'))
    throw localError('BAD_REQUEST', '"exclude" must be a list of patterns, such as ["db/*"]', {
      op: 'range',
    });
  const [from, to] = await alignSelections(context, sourceKeys, targetKeys, options);
  const [fromBase, toBase] = [from, to].map(keys => context.canonicalKey(baseOf(keys))) as [string, string];
  if (contains(from, fromBase, toBase) || contains(to, toBase, fromBase))
    throw localError('BAD_REQUEST', `${fromBase} and ${toBase} overlap`, { op: 'range' });
  const source = await readState(context, from, options);
  const target = await readState(context, to, options);
  // With `prune`, a mistyped source would empty the target.
  if (source.entries.size === 0)
    throw localError('KEY_NOT_FOUND', `${baseOf(from)} has no keys to promote`, { op: 'range' });
  const { differences, leased } = compareStates(target, source);
  const isIncluded = (path: string) =>
    (prune || source.entries.has(path)) && !exclude.some(pattern => matchesKeyPattern(pattern, path));
  const plan = planOf(context, target, {
    differences: differences.filter(({ path }) => isIncluded(path)),
    leased: leased.filter(isIncluded),
  });
  const paths = [...source.entries.keys(), ...target.entries.keys()];
  const unmatchedPatterns = exclude.filter(pattern => !paths.some(path => matchesKeyPattern(pattern, path)));
  return { ...plan, unmatchedPatterns };
}

/** Whether a selection, whose keys begin with `base`, includes a key. */
function contains(keys: KeySelection, base: string, key: string): boolean {
  if (typeof keys === 'string') return key.startsWith(base);
  return key === base || (keys.recursive === true && key.startsWith(`${base}/`));
}

function planOf(context: ClientContext, target: KeyState, diff: Diff): ChangePlan {
  const writes = diff.differences.map(difference => writeFor(target.base, difference));
  // A value that was written through the etcd port may exceed the ordinary limits.
  const isLarge = diff.differences.some(({ after }) => after !== null && isLargeValue(after));
  checkSize(context, writes, (isLarge ? LARGE_LIMITS : LIMITS).line - RESERVED_BYTES);
  // The plan may be shown for a long time, and must not retain the whole target.
  const { base, rev } = target;
  const conditions = unchangedConditions(target);
  return {
    ...diff,
    rev,
    async apply({ message, ...options } = {}) {
      if (writes.length === 0) return { rev };
      // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
      const fields = { large: isLarge || undefined, if: conditions, then: nest(writes), message };
      const reply = await context.request('txn', fields, options).catch(explainOldNode);
      if (reply.succeeded) return { rev: reply.rev };
      const problem = `${base} has changed since it was compared at revision ${rev}, so nothing was written`;
      throw localError('CONFLICT', `${problem}; compare it again`, { op: 'txn' });
    },
  };
}

/** The conditions of a plan are well-formed, so only a node that does not know them rejects them. */
function explainOldNode(error: unknown): never {
  if (!(error instanceof ClientError) || error.code !== 'BAD_REQUEST' || error.failure.field !== 'if[0]')
    throw error;
  const level = FEATURE_LEVEL.policies;
  const message = `rollback and promote require raftline 0.5.0 on every node (feature level ${level}), so nothing was written; upgrade the cluster`;
  throw localError('CHANGE_IN_PROGRESS', message, { op: 'txn' }, { level, retry: false });
}

function writeFor(base: string, { path, before, after }: Difference): KeyOp {
  const key = base + path;
  if (after === null) return { op: 'remove', key };
  // The conditions on the ranges do not notice a key that was created with a lease.
  return { op: 'set', key, value: after, ...(before === null && { if: [{ absent: true }] }) };
}

/** A removed key lowers the count, and a created or written one has a later revision. */
function unchangedConditions({ ranges, rev }: KeyState): Condition[] {
  return ranges.map(range => ({ ...range, skipLeased: true, is: '<', mod: rev + 1 }));
}

function checkSize(context: ClientContext, writes: readonly KeyOp[], maxBytes: number): void {
  const bytes = jsonBytesOf(writes) + writes.length * jsonBytesOf(context.absoluteKey(''));
  if (bytes <= maxBytes && writes.length <= MAX_PLAN_KEYS) return;
  const size = `the change has ${writes.length} keys and ${bytes} bytes`;
  const limit = `one revision can have ${MAX_PLAN_KEYS} keys and ${maxBytes} bytes`;
  const message = `${size}, but ${limit}; nothing was written. Change a longer prefix at a time`;
  throw localError('TOO_LARGE', message, { op: 'txn' }, { limit: maxBytes });
}

/** Divides the writes among nested transactions, since each list of operations has a limit. */
function nest(writes: readonly KeyOp[]): readonly KeyOp[] {
  if (writes.length <= LIMITS.operations) return writes;
  const nested: KeyOp[] = [];
  for (let start = 0; start < writes.length; start += LIMITS.operations)
    // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
    nested.push({ op: 'txn', then: writes.slice(start, start + LIMITS.operations) });
  return nested;
}
