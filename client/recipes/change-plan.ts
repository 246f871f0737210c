/*
 * A change of many keys is a plan. It reads a target, compares it with the state that it should have, and commits the
 * differences in one transaction, on the condition that the target is still as it was read. Rollback, promotion and
 * update differ only in where that state comes from.
 */
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import { endsWithName } from '../../src/wire/text.ts';
import { ClientError, localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { ClientContext } from './context.ts';
import { type Comparable, compareStates, type Diff } from './diff.ts';
import { diffIdOf, type Replacement } from './diff-id.ts';
import { Exclusion } from './exclusion.ts';
import { baseOf, type KeySelection, resolveScopes } from './key-selection.ts';
import { type KeyState, readPastState, readState } from './key-state.ts';
import { checkFitsOneRevision, dryRun, transactionOf, writeOf } from './one-revision.ts';
import { TargetGuard } from './target-guard.ts';

/** The writes that make a target equal to another state. Nothing is written until `apply` is called. */
export interface ChangePlan extends Diff {
  /** The revision at which the target was read. */
  readonly rev: number;
  /**
   * Commits all differences in one revision, and resolves with that revision. If a key of the target that is neither
   * leased nor excluded was created, written or removed since the plan was made, it rejects with CONFLICT and writes
   * nothing.
   */
  apply(options?: ApplyOptions): Promise<{ readonly rev: number }>;
}

export interface PromotePlan extends ChangePlan {
  /** The patterns of `exclude` that match no key of the source or the target, and so may be mistyped. */
  readonly unmatchedPatterns: readonly string[];
}

/** A plan that can be reviewed before it is applied. */
export interface ReviewablePlan extends PromotePlan {
  /** The paths that differ but are left alone, because their JSON values differ in an excluded member. */
  readonly withheld: readonly string[];
  /**
   * Identifies the differences, without revealing sensitive values. A later plan with the same id makes the same
   * change, so the id can carry an approval to another process.
   */
  diffId(options?: CallOptions): Promise<string>;
  /**
   * Rejects as `apply` would because of a permission, a schema or a quota, but writes nothing. Below feature level 9
   * it checks nothing.
   */
  check(options?: CallOptions): Promise<void>;
}

export interface ApplyOptions extends CallOptions {
  /** The reason for the change, which the history records. */
  readonly message?: string;
}

export interface PlanOptions extends CallOptions {
  /** Patterns such as `db/*` for paths that are neither written nor removed, also inside a JSON value. */
  readonly exclude?: readonly string[];
}

export interface PromoteOptions extends PlanOptions {
  /** Also remove the keys of the target that the source does not have. */
  readonly prune?: boolean;
}

/** The state that a target should have. */
interface Goal extends Comparable {
  /** Whether the target should lose a path that `entries` lacks. */
  readonly removes: (path: string) => boolean;
  /** Paths that may exist besides `entries`. */
  readonly skippedPaths?: readonly string[];
}

export async function planRollback(
  context: ClientContext,
  keys: KeySelection,
  when: number | Date,
  { exclude, ...options }: PlanOptions = {},
): Promise<ReviewablePlan> {
  if (typeof when !== 'number' && !(when instanceof Date))
    throw localError('BAD_REQUEST', 'a rollback needs a revision or a Date', { op: 'range' });
  const exclusion = new Exclusion(exclude);
  const [scope] = await resolveScopes(context, [keys], options, when);
  const target = await readState(context, scope, options);
  const past = await readPastState(context, target, when, options, exclusion);
  return planOf(context, target, { ...past, removes: () => true }, exclusion);
}

export async function planPromote(
  context: ClientContext,
  sourceKeys: KeySelection,
  targetKeys: KeySelection,
  { exclude, prune = false, ...options }: PromoteOptions = {},
): Promise<ReviewablePlan> {
  const exclusion = new Exclusion(exclude);
  const [from, to] = await resolveScopes(context, [sourceKeys, targetKeys], options);
  const [fromBase, toBase] = [from, to].map(({ keys }) => context.canonicalKey(baseOf(keys))) as [
    string,
    string,
  ];
  if (contains(from.keys, fromBase, toBase) || contains(to.keys, toBase, fromBase))
    throw localError('BAD_REQUEST', `${fromBase} and ${toBase} overlap`, { op: 'range' });
  const { entries } = await readState(context, from, options);
  const target = await readState(context, to, options);
  // With `prune`, a mistyped source would empty the target.
  if (entries.size === 0)
    throw localError('KEY_NOT_FOUND', `${from.base} has no keys to promote`, { op: 'range' });
  return planOf(context, target, { entries, removes: () => prune }, exclusion);
}

export async function planUpdate(
  context: ClientContext,
  prefix: string,
  values: ReadonlyMap<string, string | null>,
  { exclude, prune = false, ...options }: PromoteOptions = {},
): Promise<ReviewablePlan> {
  const isValid = ([path, value]: readonly unknown[]) =>
    typeof path === 'string' && (typeof value === 'string' || value === null);
  if (typeof prefix !== 'string' || !(values instanceof Map) || ![...values].every(isValid))
    throw localError('BAD_REQUEST', 'an update needs a prefix, and a Map from paths to strings or null', {
      op: 'range',
    });
  const exclusion = new Exclusion(exclude);
  const base = endsWithName(prefix) ? `${prefix}/` : prefix;
  const target = await readState(context, { keys: base, base }, options);
  const entries = new Map<string, { readonly value: string }>();
  for (const [path, value] of values) if (value !== null) entries.set(path, { value });
  return planOf(context, target, { entries, removes: path => prune || values.has(path) }, exclusion);
}

/** Whether a selection, whose keys begin with `base`, includes a key. */
function contains(keys: KeySelection, base: string, key: string): boolean {
  if (typeof keys === 'string') return key.startsWith(base);
  return key === base || (keys.recursive === true && key.startsWith(`${base}/`));
}

function planOf(context: ClientContext, target: KeyState, goal: Goal, exclusion: Exclusion): ReviewablePlan {
  const isWanted = (path: string) =>
    (goal.entries.has(path) || goal.removes(path)) && !exclusion.covers(path);
  const diff = compareStates(target, goal);
  const wanted = diff.differences.filter(({ path }) => isWanted(path));
  const withheld = new Set(
    wanted.filter(({ path, before, after }) => exclusion.isChangedBy(path, before, after)),
  );
  const differences = wanted.filter(difference => !withheld.has(difference));
  const replacements = differences.map(({ path }) => ({
    key: target.base + path,
    before: target.entries.get(path),
    after: goal.entries.get(path),
  }));
  const unmatchedPatterns = exclusion.unmatchedIn([
    ...[...target.entries, ...goal.entries].map(([path, { value }]) => [path, value] as const),
    ...(goal.skippedPaths ?? []).map(path => [path, null] as const),
  ]);
  return {
    differences,
    leased: diff.leased.filter(isWanted),
    withheld: [...withheld].map(({ path }) => path),
    unmatchedPatterns,
    rev: target.rev,
    ...actionsOf(context, target, replacements, new TargetGuard(context, target, exclusion)),
  };
}

/** Separate from `planOf`, so that the closures do not keep both states in memory. */
function actionsOf(
  context: ClientContext,
  { base, rev }: KeyState,
  replacements: readonly Replacement[],
  guard: TargetGuard,
): Pick<ReviewablePlan, 'diffId' | 'check' | 'apply'> {
  const writes = replacements.map(change =>
    writeOf(change, guard.conditionOn(change.key, change.before?.mod)),
  );
  checkFitsOneRevision(context, writes);
  const explain = (error: unknown): never => {
    throw explainRefusal(error, replacements);
  };
  return {
    diffId: (options = {}) => diffIdOf(context, replacements, options),
    check: (options = {}) => dryRun(context, replacements, options).catch(explain),
    async apply({ message, ...options } = {}) {
      if (writes.length === 0) return { rev };
      let key = guard.isComplete ? undefined : await guard.findChangedKey(options);
      if (key === undefined) {
        const conditions = guard.conditions.length > 0 ? guard.conditions : undefined;
        const reply = await context
          .request('txn', { ...transactionOf(writes), if: conditions, message }, options)
          .catch(explain);
        if (reply.succeeded) return { rev: reply.rev };
        // Report the conflict even if the changed key cannot be found.
        key = await guard.findChangedKey(options).catch(() => undefined);
      }
      const problem = `${base} has changed since it was compared at revision ${rev}, so nothing was written`;
      const advice = key === undefined ? '' : `, and exclude ${key} if it keeps changing`;
      throw localError('CONFLICT', `${problem}; compare it again${advice}`, { op: 'txn' }, { key });
    },
  };
}

/** Rewords the errors whose usual advice does not fit a plan. */
function explainRefusal(error: unknown, replacements: readonly Replacement[]): unknown {
  if (!(error instanceof ClientError)) return error;
  const { code, field, resource, user, role, limit } = error.failure;
  // The conditions of a plan are well-formed, so only a node that does not know them rejects them.
  if (code === 'BAD_REQUEST' && (field === 'if[0]' || field === 'if[0].to')) {
    const level = FEATURE_LEVEL.policies;
    const message = `rollback and promote require raftline 0.5.0 on every node (feature level ${level}), so nothing was written; upgrade the cluster`;
    return localError('CHANGE_IN_PROGRESS', message, { op: 'txn' }, { level, retry: false });
  }
  if (code !== 'LIMIT_REACHED' || (resource !== 'keys' && resource !== 'bytes')) return error;
  // The node advises a purge, which would discard the versions that a rollback needs.
  const growthOf = ({ before, after }: Replacement) =>
    resource === 'keys' ? Number(before === undefined) : (after?.value?.length ?? 0);
  const { key } = replacements.reduce((most, other) => (growthOf(other) > growthOf(most) ? other : most));
  const problem = `the change would exceed the quota of user ${user} (${limit} ${resource}, including kept versions), so nothing was written`;
  const advice = `apply it as another user, raise the quota of role ${role} (raftline role set), or exclude keys such as ${key}`;
  return new ClientError({ ...error.failure, message: `${problem}; ${advice}` }, error);
}
