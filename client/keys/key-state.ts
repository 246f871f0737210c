/* Reads the keys of a scope as they are, or were, at one revision. */
import { formatIsoTime } from '../../src/text/time.ts';
import { isInRange, type KeyRange, successorOf, withoutRange } from '../../src/wire/key-ranges.ts';
import type { ClientContext } from '../context/context.ts';
import { type ClientError, hasCode, localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import type { Entry } from '../results.ts';
import type { PastUse } from './ambiguous-time.ts';
import { Exclusion } from './exclusion.ts';
import { checkTimeIsUnambiguous, revisionAt } from './history.ts';
import { baseOf, rangesOf, type Scope } from './key-selection.ts';

/** The keys of a scope at one revision. */
export interface KeyState extends Scope {
  readonly rev: number;
  /** By path, which is the key without `base`. */
  readonly entries: ReadonlyMap<string, Entry>;
}

export interface PastState extends KeyState {
  /** Paths whose versions are no longer kept, and were not needed. */
  readonly skippedPaths: readonly string[];
}

/** Limits the keys that a COMPACTED error names, since finding each one costs a request. */
const MAX_REPORTED_KEYS = 5;

/** Reads page by page. After an error, it can go on with another revision or fewer ranges. */
class StateReader {
  rev: number | undefined;
  unread: readonly KeyRange[];
  readonly #scope: Scope;
  readonly #entries = new Map<string, Entry>();

  constructor({ keys, base }: Scope) {
    this.#scope = { keys, base };
    this.unread = rangesOf(keys);
  }

  async read(context: ClientContext, options: CallOptions): Promise<KeyState> {
    for (let [range] = this.unread; range !== undefined; [range] = this.unread) {
      const { key, to } = range;
      const page = await context.request('range', { key, to, rev: this.rev }, options);
      this.rev ??= page.rev;
      for (const entry of page.entries) this.#entries.set(entry.key.slice(this.#scope.base.length), entry);
      const rest = page.more ? [{ key: successorOf((page.entries.at(-1) as Entry).key), to }] : [];
      this.unread = [...rest, ...this.unread.slice(1)];
    }
    return { ...this.#scope, rev: this.rev as number, entries: this.#entries };
  }
}

export async function readState(
  context: ClientContext,
  scope: Scope,
  options: CallOptions,
  rev?: number,
): Promise<KeyState> {
  const reader = new StateReader(scope);
  reader.rev = rev;
  return reader.read(context, options);
}

/**
 * Reads the keys of `present` as they were at a revision or time. The old versions of a busy key are soon compacted. If
 * a node reports that for a key that is excluded or has a lease, the read skips that key and continues.
 */
export async function readPastState(
  context: ClientContext,
  present: KeyState,
  when: number | Date,
  options: CallOptions,
  exclusion = new Exclusion(),
  use: PastUse = 'read',
): Promise<PastState> {
  const { keys, base } = present;
  const reader = new StateReader(present);
  const excludedRanges = exclusion.rangesAt(context, base).filter(({ isExact }) => isExact);
  const skippedPaths: string[] = [];
  const lostPatterns: string[] = [];
  let firstError: ClientError | undefined;
  /** Resolves `when` to a revision; undefined if the history of these keys is compacted. */
  const revisionOf = async (target: { key: string } | { prefix: string }) => {
    if (typeof when === 'number') return when;
    try {
      return Math.min(present.rev, await revisionAt(context, target, when, options));
    } catch (error) {
      if (!hasCode(error, 'COMPACTED')) throw error;
      firstError ??= error;
      return undefined;
    }
  };
  const target = typeof keys === 'string' || keys.recursive ? { prefix: baseOf(keys) } : keys;
  // If one key is compacted, resolving the time fails for the whole prefix. In that case, resolve it for the first key
  // alone. The reads below then report each key that is compacted at that revision.
  reader.rev = (await revisionOf(target)) ?? (await revisionOf({ key: (reader.unread[0] as KeyRange).key }));
  const matters = (key: string): boolean =>
    rangesOf(keys).some(range => isInRange(key, range)) && !exclusion.covers(key.slice(base.length));
  while (reader.rev !== undefined && lostPatterns.length < MAX_REPORTED_KEYS) {
    try {
      const state = await reader.read(context, options);
      if (lostPatterns.length > 0) break;
      if (typeof when !== 'number')
        await checkTimeIsUnambiguous(context, target, when, matters, use, options);
      return { ...state, skippedPaths };
    } catch (error) {
      if (!hasCode(error, 'COMPACTED')) throw error;
      firstError ??= error;
      const lost = lostRangeOf(context, base, error);
      if (lost === undefined) break;
      const path = lost.key.slice(base.length);
      const isOneKey = lost.to === successorOf(lost.key);
      const isUnneeded =
        isOneKey && (exclusion.covers(path) || present.entries.get(path)?.lease !== undefined);
      const unneeded =
        excludedRanges.find(range => isInRange(lost.key, range)) ?? (isUnneeded ? lost : undefined);
      // This key may have changed between `reader.rev` and `when`. Then a later revision also matches `when`, and
      // may still be retained.
      const rev: number = (unneeded === undefined ? await revisionOf({ key: lost.key }) : undefined) ?? 0;
      if (rev > reader.rev) reader.rev = rev;
      else {
        if (unneeded === undefined) lostPatterns.push(isOneKey ? path : `${path}*`);
        else skippedPaths.push(path);
        reader.unread = withoutRange(reader.unread, unneeded ?? lost);
      }
    }
  }
  const error = firstError as ClientError;
  throw lostPatterns.length === 0 ? error : lostVersionsError(error, base, lostPatterns, when);
}

/** The keys that a COMPACTED error names, converted from absolute keys to those of the namespace. */
function lostRangeOf(context: ClientContext, base: string, { failure }: ClientError): KeyRange | undefined {
  const { key, to } = failure;
  if (typeof key !== 'string') return undefined;
  const absoluteBase = context.absoluteKey(base);
  const relative = (name: string) =>
    name.startsWith(absoluteBase) ? base + name.slice(absoluteBase.length) : '';
  return {
    key: relative(key) || successorOf(''),
    to: relative(typeof to === 'string' ? to : successorOf(key)),
  };
}

/** A COMPACTED error. Its `exclude` lists the patterns to exclude so that the other keys can be read. */
function lostVersionsError(
  cause: ClientError,
  base: string,
  patterns: readonly string[],
  when: number | Date,
): ClientError {
  const { compacted } = cause.failure;
  const names = patterns.map(pattern => base + pattern).join(', ');
  const point = typeof when === 'number' ? `revision ${when}` : formatIsoTime(when.getTime());
  const reason = 'a policy keeps only the last versions of each key, until they are purged';
  const message = `the history of ${names} at ${point} has been compacted (${reason}); the oldest available revision is ${compacted}`;
  return localError('COMPACTED', message, { op: 'range', cause }, { compacted, exclude: patterns });
}
