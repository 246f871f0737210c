/*
 * A change of many keys is a plan. It reads a target, compares it with the state that it should have, and commits the
 * differences in one transaction, on the condition that the target is still as it was read. Rollback, promotion and
 * update differ only in where that state comes from.
 */

import { type HiddenKey, resolveChange } from '../../src/document/change.ts';
import { isOutline } from '../../src/document/outline.ts';
import { copyOuterOutlines, OutlineIndex } from '../../src/document/outline-index.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { endsWithName } from '../../src/wire/text.ts';
import { Identity } from '../encryption/identity.ts';
import { PlanProtection, type ProtectionRules } from '../encryption/plan-protection.ts';
import { ClientError, ignoreUnsupported, localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import { type ClientContext, warn } from './context.ts';
import { type Comparable, compareStates, type Diff, type Difference } from './diff.ts';
import { diffIdOf, type Replacement } from './diff-id.ts';
import { Exclusion } from './exclusion.ts';
import { baseOf, isSelected, type KeySelection } from './key-selection.ts';
import { type KeyState, readPastState, readState } from './key-state.ts';
import { type SelectionOptions, selectScopes } from './name-neighbours.ts';
import { checkFitsOneRevision, dryRun, transactionOf, writeOf } from './one-revision.ts';
import { listPolicies } from './policies.ts';
import { describeHiddenKeys, readOuterOutlines, readSurroundings, textsOf } from './surroundings.ts';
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
  /** The paths that differ but are left alone, because a policy encrypts them or a member of their JSON values. */
  readonly encrypted?: readonly string[];
  /** The paths that differ but are left alone, because a policy of the target pins them or such a member. */
  readonly pinned?: readonly string[];
  /** The keys that applications would not see after the change, each with the key that hides it. */
  readonly hidden?: readonly HiddenKey[];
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

export interface PlanOptions extends SelectionOptions {
  /** Patterns such as `db/*` for paths that are neither written nor removed, also inside a JSON value. */
  readonly exclude?: readonly string[];
  /**
   * Called if applications would not see some keys after the change, such as `db/pool` while `db` holds a JSON object.
   * Default: emit a process warning.
   */
  readonly onHidden?: (hidden: readonly HiddenKey[]) => void;
  /** Also promote or roll back the keys that a policy encrypts. Copying an encrypted value needs an identity. */
  readonly includeEncrypted?: boolean;
  /** The path or the text of an age identity file, to compare and copy encrypted values. Default: that of the client. */
  readonly identity?: string | undefined;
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
  /** What the outlines around the source say about `entries`, by the keys that they would have around the target. */
  readonly outerOutlines?: ReadonlyMap<string, string>;
}

export async function planRollback(
  context: ClientContext,
  keys: KeySelection,
  when: number | Date,
  { exclude, onHidden, plainPrefix, includeEncrypted, identity, ...options }: PlanOptions = {},
): Promise<ReviewablePlan> {
  if (typeof when !== 'number' && !(when instanceof Date))
    throw localError('BAD_REQUEST', 'a rollback needs a revision or a Date', { op: 'range' });
  const exclusion = new Exclusion(exclude);
  const [scope] = await selectScopes(context, [keys], plainPrefix, options, when);
  const target = await readState(context, scope, options);
  const past = await readPastState(context, target, when, options, exclusion);
  const outerOutlines = await outerOutlinesOf(context, past, target.base, options);
  return planOf(
    context,
    target,
    { ...past, outerOutlines, removes: () => true },
    { exclusion, onHidden, options, identity, encryptedBases: includeEncrypted ? [] : [target.base] },
  );
}

export async function planPromote(
  context: ClientContext,
  sourceKeys: KeySelection,
  targetKeys: KeySelection,
  {
    exclude,
    onHidden,
    plainPrefix,
    includeEncrypted,
    identity,
    prune = false,
    ...options
  }: PromoteOptions = {},
): Promise<ReviewablePlan> {
  const exclusion = new Exclusion(exclude);
  const [from, to] = await selectScopes(context, [sourceKeys, targetKeys], plainPrefix, options);
  const [fromBase, toBase] = [from, to].map(({ keys }) => context.canonicalKey(baseOf(keys))) as [
    string,
    string,
  ];
  if (contains(from.keys, fromBase, toBase) || contains(to.keys, toBase, fromBase))
    throw localError('BAD_REQUEST', `${fromBase} and ${toBase} overlap`, { op: 'range' });
  const source = await readState(context, from, options);
  const { entries } = source;
  const target = await readState(context, to, options);
  // With `prune`, a mistyped source would empty the target.
  if (entries.size === 0)
    throw localError('KEY_NOT_FOUND', `${from.base} has no keys to promote`, { op: 'range' });
  const outerOutlines = await outerOutlinesOf(context, source, target.base, options);
  return planOf(
    context,
    target,
    { entries, outerOutlines, removes: () => prune },
    {
      exclusion,
      onHidden,
      options,
      identity,
      encryptedBases: includeEncrypted ? [] : [target.base, source.base],
      keepsPinned: true,
    },
  );
}

export async function planUpdate(
  context: ClientContext,
  prefix: string,
  values: ReadonlyMap<string, string | null>,
  {
    exclude,
    onHidden,
    plainPrefix,
    includeEncrypted: _,
    identity,
    prune = false,
    ...options
  }: PromoteOptions = {},
): Promise<ReviewablePlan> {
  const isValid = ([path, value]: readonly unknown[]) =>
    typeof path === 'string' && (typeof value === 'string' || value === null);
  if (typeof prefix !== 'string' || !(values instanceof Map) || ![...values].every(isValid))
    throw localError('BAD_REQUEST', 'an update needs a prefix, and a Map from paths to strings or null', {
      op: 'range',
    });
  const exclusion = new Exclusion(exclude);
  const base = endsWithName(prefix) && !plainPrefix ? `${prefix}/` : prefix;
  const target = await readState(context, { keys: base, base }, options);
  const entries = new Map<string, { readonly value: string }>();
  for (const [path, value] of values) if (value !== null) entries.set(path, { value });
  return planOf(
    context,
    target,
    { entries, removes: path => prune || values.has(path) },
    { exclusion, onHidden, options, identity },
  );
}

/** Whether a selection, whose keys begin with `base`, includes a key. */
function contains(keys: KeySelection, base: string, key: string): boolean {
  return isSelected(typeof keys === 'string' ? base : { ...keys, key: base }, key);
}

async function outerOutlinesOf(
  context: ClientContext,
  { keys, base, rev }: KeyState,
  targetBase: string,
  options: CallOptions,
): Promise<Map<string, string>> {
  const outlines = textsOf(await readOuterOutlines(context, base, options, rev));
  return copyOuterOutlines(outlines, key =>
    isSelected(keys, key) ? targetBase + key.slice(base.length) : undefined,
  );
}

interface PlanSettings extends Partial<Pick<ProtectionRules, 'encryptedBases' | 'keepsPinned'>> {
  readonly identity: PlanOptions['identity'];
  readonly exclusion: Exclusion;
  readonly onHidden: PlanOptions['onHidden'];
  readonly options: CallOptions;
}

async function planOf(
  context: ClientContext,
  target: KeyState,
  requested: Goal,
  {
    exclusion,
    onHidden = warnOfHiddenKeys,
    options,
    identity,
    encryptedBases = [],
    keepsPinned = false,
  }: PlanSettings,
): Promise<ReviewablePlan> {
  const { base } = target;
  const protection = new PlanProtection(context, target, {
    policies: (await listPolicies(context, options).catch(ignoreUnsupported)) ?? [],
    identity: identity === undefined ? context.ageIdentity : new Identity(identity),
    encryptedBases,
    keepsPinned,
  });
  const goal = { ...requested, entries: await protection.withoutReencryptions(requested.entries) };
  const isWanted = (path: string) =>
    (goal.entries.has(path) || goal.removes(path)) && !exclusion.covers(path);
  const diff = compareStates(target, goal);
  const skipped = new Set(diff.leased);
  const [withheld, pinned, encrypted]: [string[], string[], string[]] = [[], [], []];
  const reasonToSkip = ({ path, before, after }: Difference) => {
    if (exclusion.isChangedBy(path, before, after)) return withheld;
    if (protection.isPinned(path) || protection.changesPinnedMember(path, before, after)) return pinned;
    return protection.isEncrypted(path, before, after) ? encrypted : undefined;
  };
  /** Returns whether it has skipped any path. */
  const skipProtected = (isChanged: (path: string) => boolean) => {
    const { size } = skipped;
    for (const difference of diff.differences) {
      const { path, before, after } = difference;
      if (!isChanged(path) || skipped.has(path) || isOutline(path, after ?? before)) continue;
      const paths = reasonToSkip(difference);
      paths?.push(path);
      if (paths !== undefined) skipped.add(path);
    }
    return skipped.size > size;
  };
  skipProtected(isWanted);
  const pathOf = (key: string) => (isSelected(target.keys, key) ? key.slice(base.length) : undefined);
  const ofPath = (test: (path: string) => boolean) => (key: string) =>
    isSelected(target.keys, key) && test(key.slice(base.length));
  const surroundings = await readSurroundings(context, base, options);
  const stored = new Map([
    ...surroundings.map(entry => [entry.key, entry] as const),
    ...unleasedByKey(base, target.entries),
  ]);
  const wanted = unleasedByKey(base, goal.entries);
  const textsIn = (entries: Comparable['entries']) =>
    [...entries].map(([key, { value }]) => [key, value ?? ''] as const);
  const resolve = () =>
    resolveChange({
      base,
      current: new Map(textsIn(stored)),
      goal: new Map([...(goal.outerOutlines ?? []), ...textsIn(wanted)]),
      removes: ofPath(goal.removes),
      keeps: ofPath(path => skipped.has(path) || exclusion.covers(path) || protection.isPinned(path)),
    });
  let { writes, hidden } = resolve();
  // A null or a value of an exact document also removes keys that the goal does not name.
  while (skipProtected(path => writes.has(base + path))) ({ writes, hidden } = resolve());
  const replacements = [...writes]
    .sort(([a], [b]) => byCodePoint(a, b))
    .map(([key, value]) => ({
      key,
      before: stored.get(key),
      after: value === null ? undefined : wanted.get(key)?.value === value ? wanted.get(key) : { value },
    }));
  const actions = actionsOf(
    context,
    target,
    await protection.decryptCopies(replacements),
    new TargetGuard(context, target, exclusion),
  );
  if (hidden.length > 0) onHidden(hidden);
  return {
    differences: replacements.map(change => differenceOf(change, pathOf(change.key))),
    leased: diff.leased.filter(isWanted),
    withheld,
    ...(encrypted.length > 0 && { encrypted }),
    ...(pinned.length > 0 && { pinned }),
    hidden,
    unmatchedPatterns: exclusion.unmatchedIn([
      ...knownPathsOf(target),
      ...knownPathsOf(goal),
      ...(goal.skippedPaths ?? []).map(path => [path, null] as const),
    ]),
    rev: target.rev,
    ...actions,
  };
}

function warnOfHiddenKeys(hidden: readonly HiddenKey[]): void {
  for (const warning of describeHiddenKeys(hidden)) warn(warning);
}

function unleasedByKey(base: string, entries: Comparable['entries']): Comparable['entries'] {
  return new Map(
    [...entries].flatMap(([path, entry]) =>
      entry.lease === undefined ? [[base + path, entry] as const] : [],
    ),
  );
}

/** The paths that a pattern can match, with their values. They include the members that only an outline lists. */
function knownPathsOf({ entries }: Comparable): (readonly [path: string, value: string | null])[] {
  const { values, members, directories } = new OutlineIndex(
    [...entries].map(([path, { value }]) => [path, value ?? '']),
  );
  return [...values, ...[...members.keys(), ...directories].map(path => [path, null] as const)];
}

function differenceOf({ key, before, after }: Replacement, path: string | undefined): Difference {
  const type = before === undefined ? 'added' : after === undefined ? 'removed' : 'changed';
  const name = path === undefined ? { path: key, key } : { path };
  return { type, ...name, before: before?.value ?? null, after: after?.value ?? null };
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
