import { BTree, type Tree } from '../../src/kv/b-tree.ts';
import { BrokenInvariantError } from '../../src/raft/invariant-error.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import { LONG_STRING_LENGTH } from '../../src/wire/json.ts';
import {
  MAX_CHARACTERS_PER_SESSION,
  MAX_EVICTABLE_CHARACTERS,
  MAX_RESULTS_PER_SESSION,
} from '../../src/wire/limits.ts';
import { type Rejection, rejection } from '../../src/wire/rejection.ts';
import { encodeReply, type Outcome, type Success } from '../../src/wire/reply.ts';
import { OBJECT_BYTES } from '../memory/sizes.ts';
import { Deadlines, isDue } from './deadlines.ts';
import { combineHashes, type Digest, type Hash, hashOfNumbers, hashOfText } from './digest.ts';
import { LazyDigest, type LazyDigestItem } from './lazy-digest.ts';
import { retainedForm } from './legacy-messages.ts';
import type { QuotaUsage } from './quota-usage.ts';
import { longValueBytesOfResult, objectBytesOfResult } from './result-budget.ts';

/** The outcome of a write, and a fingerprint of its request. */
export interface WriteResult {
  /** A function if it is computed lazily. */
  readonly fingerprint: Hash | (() => Hash);
  /** An error has a message only if it was retained below `FEATURE_LEVEL.errorCodes`. */
  readonly outcome: Outcome | Rejection;
}

/** A result that a session retains, to reply to a retry. */
export class RetainedResult implements WriteResult, LazyDigestItem {
  readonly seq: number;
  readonly outcome: WriteResult['outcome'];
  /** The length of the serialised outcome. */
  readonly characters: number;
  /** Estimated memory use. It is too high for as long as the result shares its strings with the store. */
  readonly bytes: number;
  isInDigest = false;
  isRemoved = false;
  readonly #session: number;
  #fingerprint: Hash | (() => Hash);
  #hash: Hash | undefined;

  constructor(session: number, seq: number, { fingerprint, outcome }: WriteResult) {
    this.seq = seq;
    this.outcome = outcome;
    this.characters = serializeOutcome(outcome).length;
    this.bytes =
      OBJECT_BYTES.retainedResult +
      Math.max(this.characters, objectBytesOfResult(outcome), this.longValueBytes);
    this.#session = session;
    this.#fingerprint = fingerprint;
  }

  /** The part of `bytes` that needs fresh pages. It is computed on demand, since a field would enlarge every result. */
  get longValueBytes(): number {
    return this.characters > MAX_SMALL_RESULT_CHARACTERS ? longValueBytesOfResult(this.outcome) : 0;
  }

  /** The size of a large successful result, which may be evicted; otherwise 0. */
  get evictableCharacters(): number {
    return this.outcome.ok && this.characters > MAX_SMALL_RESULT_CHARACTERS ? this.characters : 0;
  }

  get fingerprint(): Hash {
    if (typeof this.#fingerprint === 'function') this.#fingerprint = this.#fingerprint();
    return this.#fingerprint;
  }

  get hash(): Hash {
    this.#hash ??= combineHashes(
      hashOfNumbers(this.#session, this.seq),
      combineHashes(this.fingerprint, hashOfText(serializeOutcome(this.outcome))),
    );
    return this.#hash;
  }
}

/** Equivalent to `JSON.stringify`. */
function serializeOutcome(outcome: WriteResult['outcome']): string {
  return encodeReply(undefined, outcome as Outcome);
}

/** The fields of a session without its results. */
type SessionFields = Pick<Session, 'id' | 'ttl' | 'used' | 'floor'> & Partial<Pick<Session, 'user'>>;

/**
 * A client session (thesis §6.3). It retains the results of its writes, so that a retried write is applied exactly
 * once. Copies of `Sessions` share a session until one of them modifies it.
 */
export class Session implements LazyDigestItem {
  /** The token of the one `Sessions` table that may modify this object in place. */
  readonly owner: object;
  readonly id: number;
  /** The idle timeout, in seconds. */
  readonly ttl: number;
  /** The id of the user who owns the session, if there was a login. */
  readonly user: number | undefined;
  /** Sorted by `seq`. */
  readonly #results: RetainedResult[];
  /** The time of the last use, in milliseconds of cluster time. */
  #lastUsedAt: number;
  /** Results up to this `seq` have been dropped. Such writes are rejected, since they may have been applied. */
  #floor: number;
  #characters = 0;
  #resultBytes = 0;
  #longValueBytes = 0;
  #evictableCharacters = 0;
  #hash: Hash | undefined;
  isInDigest = false;
  isRemoved = false;

  constructor(owner: object, { id, ttl, used, floor, user }: SessionFields, results: RetainedResult[] = []) {
    this.owner = owner;
    this.id = id;
    this.ttl = ttl;
    this.user = user;
    this.#lastUsedAt = used;
    this.#floor = floor;
    this.#results = results;
  }

  copyFor(owner: object): Session {
    const copy = new Session(owner, this, this.#results.slice());
    copy.#characters = this.#characters;
    copy.#resultBytes = this.#resultBytes;
    copy.#longValueBytes = this.#longValueBytes;
    copy.#evictableCharacters = this.#evictableCharacters;
    copy.isInDigest = this.isInDigest;
    copy.#hash = this.#hash;
    return copy;
  }

  get used(): number {
    return this.#lastUsedAt;
  }

  get floor(): number {
    return this.#floor;
  }

  /** The total length of the retained outcomes. */
  get characters(): number {
    return this.#characters;
  }

  get evictableCharacters(): number {
    return this.#evictableCharacters;
  }

  /** Estimated memory use. */
  get bytes(): number {
    return OBJECT_BYTES.session + this.#resultBytes;
  }

  get longValueBytes(): number {
    return this.#longValueBytes;
  }

  get results(): readonly RetainedResult[] {
    return this.#results;
  }

  /** The hash of the session without its results, which have their own hashes. */
  get hash(): Hash {
    const { id, ttl, user, used, floor } = this;
    this.#hash ??=
      user === undefined ? hashOfNumbers(id, ttl, used, floor) : hashOfNumbers(id, ttl, used, floor, user);
    return this.#hash;
  }

  resultOf(seq: number): RetainedResult | undefined {
    const found = this.#results[this.#positionOf(seq)];
    return found?.seq === seq ? found : undefined;
  }

  touch(now: number): void {
    this.#lastUsedAt = now;
    this.#hash = undefined;
  }

  /** Replaces any earlier result with the same `seq`. */
  retainResult(seq: number, result: WriteResult): RetainedResult {
    const retained = new RetainedResult(this.id, seq, result);
    const position = this.#positionOf(seq);
    const existing = this.#results[position];
    if (existing?.seq === seq) {
      this.#results[position] = retained;
      this.#adjustTotals(existing, -1);
    } else if (position === this.#results.length) this.#results.push(retained);
    else this.#results.splice(position, 0, retained);
    this.#adjustTotals(retained, 1);
    return retained;
  }

  /** Drops the result with the lowest `seq`, and raises the floor. `touch` must follow, to invalidate the hash. */
  dropOldestResult(): RetainedResult {
    const oldest = this.#results.shift();
    if (oldest === undefined) throw new BrokenInvariantError(`session ${this.id} has no result`);
    this.#adjustTotals(oldest, -1);
    this.#floor = oldest.seq;
    return oldest;
  }

  dropResultsThrough(seq: number): RetainedResult[] {
    const position = this.#positionOf(seq);
    const dropped = this.#results.splice(0, this.#results[position]?.seq === seq ? position + 1 : position);
    for (const result of dropped) this.#adjustTotals(result, -1);
    this.#floor = seq;
    this.#hash = undefined;
    return dropped;
  }

  #adjustTotals(
    { characters, bytes, longValueBytes, evictableCharacters }: RetainedResult,
    sign: 1 | -1,
  ): void {
    this.#resultBytes += sign * bytes;
    this.#longValueBytes += sign * longValueBytes;
    this.#characters += sign * characters;
    this.#evictableCharacters += sign * evictableCharacters;
  }

  /** The position of the result with this `seq`, or the position where it would be inserted. */
  #positionOf(seq: number): number {
    let end = this.#results.length;
    const newest = this.#results[end - 1];
    if (newest === undefined || newest.seq < seq) return end;
    let start = 0;
    while (start < end) {
      const middle = (start + end) >>> 1;
      if ((this.#results[middle] as RetainedResult).seq < seq) start = middle + 1;
      else end = middle;
    }
    return start;
  }
}

/** Results up to this size are never replaced by a marker (see `evictedResult`). */
const MAX_SMALL_RESULT_CHARACTERS = 512;
const EXPIRIES_PER_STEP = 16;

/**
 * All client sessions. Like the keys, they depend only on the log, so every node deduplicates the same writes and
 * expires a session at the same index.
 */
export class Sessions {
  readonly #sessions: Tree<number, Session>;
  /**
   * When to check each session for expiry: at or before its deadline. For speed, `touch` does not update this index.
   */
  readonly #deadlines: Deadlines;
  readonly #digest: LazyDigest;
  readonly #quotaUsage: QuotaUsage;
  #lastId: number;
  #bytes: number;
  #longValueBytes: number;
  /** The total size of evictable results, and the sessions that have any, in LRU order. */
  #evictableCharacters: number;
  readonly #evictionOrder: Deadlines;
  /** A token that marks the sessions which no copy shares. Only those may be modified in place. */
  #ownerToken: object = {};

  /** Creates an empty table, or a copy of `source` in O(1). */
  constructor(quotaUsage: QuotaUsage, source?: Sessions) {
    this.#quotaUsage = quotaUsage;
    this.#sessions = source === undefined ? new BTree<number, Session>() : source.#sessions.clone();
    this.#deadlines = new Deadlines(source === undefined ? undefined : source.#deadlines);
    this.#digest = new LazyDigest(source === undefined ? undefined : source.#digest);
    this.#lastId = source === undefined ? 0 : source.#lastId;
    this.#bytes = source === undefined ? 0 : source.#bytes;
    this.#longValueBytes = source === undefined ? 0 : source.#longValueBytes;
    this.#evictableCharacters = source === undefined ? 0 : source.#evictableCharacters;
    this.#evictionOrder = new Deadlines(source === undefined ? undefined : source.#evictionOrder);
    if (source !== undefined) source.#ownerToken = {};
  }

  get size(): number {
    return this.#sessions.size;
  }

  /** Estimated memory use. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The part of `bytes` that long values in retained results take. */
  get longValueBytes(): number {
    return this.#longValueBytes;
  }

  /** Session ids are never reused. */
  get lastId(): number {
    return this.#lastId;
  }

  /** The next time to check for expired sessions, in milliseconds of cluster time. */
  get nextExpiry(): number | undefined {
    return this.#deadlines.next;
  }

  get digest(): Digest {
    return this.#digest.value;
  }

  get(id: number): Session | undefined {
    return this.#sessions.get(id);
  }

  *entries(): Generator<Session> {
    for (const [, session] of this.#sessions.entries()) yield session;
  }

  open(ttl: number, now: number, user?: number): Session {
    this.#lastId += 1;
    return this.#insert({ id: this.#lastId, ttl, used: now, floor: 0, user });
  }

  #insert(fields: SessionFields): Session {
    const session = new Session(this.#ownerToken, fields);
    this.#sessions.set(session.id, session);
    this.#addToTotals(session);
    this.#deadlines.add(deadlineOf(session), session.id);
    if (session.user !== undefined) this.#quotaUsage.add(session.user, 'sessions', 1);
    return session;
  }

  /** Resets the session's idle timeout. */
  touch(session: Session, now: number): void {
    const writable = this.#copyOnWrite(session);
    this.#removeFromTotals(writable);
    writable.touch(now);
    this.#addToTotals(writable);
  }

  /** A session is removed from the digest and the totals before it is modified, and added again afterwards. */
  #addToTotals(session: Session): void {
    this.#digest.add(session);
    this.#bytes += session.bytes;
    this.#longValueBytes += session.longValueBytes;
    this.#evictableCharacters += session.evictableCharacters;
    if (session.evictableCharacters > 0) this.#evictionOrder.add(session.used, session.id);
  }

  #removeFromTotals(session: Session): void {
    this.#digest.remove(session);
    this.#bytes -= session.bytes;
    this.#longValueBytes -= session.longValueBytes;
    this.#evictableCharacters -= session.evictableCharacters;
    if (session.evictableCharacters > 0) this.#evictionOrder.delete(session.used, session.id);
  }

  #copyOnWrite(session: Session): Session {
    if (session.owner === this.#ownerToken) return session;
    const writable = session.copyFor(this.#ownerToken);
    this.#sessions.set(writable.id, writable);
    return writable;
  }

  /**
   * Retains a write's outcome and marks the session as used. Over the count limit, the oldest result is dropped. Over
   * the size limit, the oldest large results are replaced by a marker that the write was applied.
   */
  retainResult(session: Session, seq: number, result: WriteResult, now: number, featureLevel: number): void {
    // Earlier feature levels did not limit the total size of large results, so the total may already exceed the limit.
    // In that case only keep it from growing, since evicting the whole excess in one write would be slow.
    const maxEvictable = Math.max(MAX_EVICTABLE_CHARACTERS, this.#evictableCharacters);
    const writable = this.#copyOnWrite(session);
    this.#removeFromTotals(writable);
    this.#retainResult(writable, seq, result);
    if (writable.results.length > MAX_RESULTS_PER_SESSION) this.#digest.remove(writable.dropOldestResult());
    if (writable.characters > MAX_CHARACTERS_PER_SESSION)
      this.#evict(writable, MAX_CHARACTERS_PER_SESSION, featureLevel);
    writable.touch(now);
    this.#addToTotals(writable);
    if (featureLevel < FEATURE_LEVEL.boundedSessionResults) return;
    while (this.#evictableCharacters > maxEvictable) this.#evictLeastRecentlyUsed(featureLevel);
  }

  #retainResult(session: Session, seq: number, result: WriteResult): void {
    const retained = session.retainResult(seq, result);
    this.#digest.add(retained, retained.characters >= LONG_STRING_LENGTH);
  }

  /** Drops the results that the client has acknowledged (thesis §6.3). Returns the session, which may be a copy. */
  dropResultsThrough(session: Session, seq: number): Session {
    if (seq <= session.floor) return session;
    const writable = this.#copyOnWrite(session);
    this.#removeFromTotals(writable);
    for (const dropped of writable.dropResultsThrough(seq)) this.#digest.remove(dropped);
    this.#addToTotals(writable);
    return writable;
  }

  /** Evicts the large results of a session, the oldest first, until it has at most `maxCharacters`. */
  #evict(session: Session, maxCharacters: number, featureLevel: number): void {
    for (const retained of session.results.filter(({ evictableCharacters }) => evictableCharacters > 0)) {
      if (session.characters <= maxCharacters) return;
      this.#digest.remove(retained);
      this.#retainResult(session, retained.seq, evictedResult(session.id, retained, featureLevel));
    }
  }

  #evictLeastRecentlyUsed(featureLevel: number): void {
    const [[, id] = [0, 0]] = this.#evictionOrder.due(Number.POSITIVE_INFINITY, 1);
    const session = this.#sessions.get(id);
    if (session === undefined) throw new BrokenInvariantError('no session has a result to evict');
    const writable = this.#copyOnWrite(session);
    this.#removeFromTotals(writable);
    this.#evict(writable, 0, featureLevel);
    this.#addToTotals(writable);
  }

  /** Whether at least this many sessions must be checked now. */
  hasManyDue(now: number, minCount: number): boolean {
    return this.#deadlines.due(now, minCount).length === minCount;
  }

  *expire(now: number): Generator<unknown, void, void> {
    for (;;) {
      const due = this.#deadlines.due(now, EXPIRIES_PER_STEP);
      for (const [checkAt, id] of due) {
        this.#deadlines.delete(checkAt, id);
        const session = this.#sessions.get(id);
        if (session === undefined)
          throw new BrokenInvariantError(`a deadline refers to missing session ${id}`);
        // Decide by the last use, not by `checkAt`, which can differ on a node that was restored from a snapshot.
        if (isDue(deadlineOf(session), now)) this.#delete(session);
        else this.#deadlines.add(deadlineOf(session), id);
      }
      if (due.length < EXPIRIES_PER_STEP) return;
      yield;
    }
  }

  #delete(session: Session): void {
    for (const result of session.results) this.#digest.remove(result);
    this.#removeFromTotals(session);
    this.#sessions.delete(session.id);
    if (session.user !== undefined) this.#quotaUsage.add(session.user, 'sessions', -1);
  }

  /** Restores a session from a snapshot, before its results. */
  restore(fields: SessionFields): void {
    if (this.#sessions.has(fields.id)) throw new Error(`duplicate session ${fields.id}`);
    this.#insert(fields);
  }

  restoreResult(id: number, seq: number, result: WriteResult): void {
    const session = this.#sessions.get(id);
    if (session === undefined) throw new Error(`there is no session ${id} for this result`);
    if (session.resultOf(seq) !== undefined) throw new Error(`result ${seq} of session ${id} appears twice`);
    this.#removeFromTotals(session);
    this.#retainResult(session, seq, result);
    this.#addToTotals(session);
  }

  restoreLastId(lastId: number): void {
    this.#lastId = lastId;
  }
}

/** The placeholder for a result that is too large to retain. */
function evictedResult(session: number, result: RetainedResult, featureLevel: number): WriteResult {
  const { seq, fingerprint, outcome } = result;
  const { rev } = outcome as Success;
  const details = { definite: false, done: true, rev };
  const evicted = rejection('SESSION_EXPIRED', 'resultEvicted', { session, seq, rev }, details);
  return { fingerprint, outcome: retainedForm(evicted, featureLevel) };
}

function deadlineOf({ used, ttl }: Session): number {
  return used + ttl * 1_000;
}
