import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import { type Rejection, rejection } from '../wire/rejection.ts';
import { encodeReply, type Outcome, type Success } from '../wire/reply.ts';
import { LONG_TEXT } from '../wire/text.ts';
import { BTree, Deadlines, isDue, type Tree } from './b-tree.ts';
import { type Digest, type Hash, hashOfBoth, hashOfNumbers, hashOfText } from './digest.ts';
import type { Holdings } from './holdings.ts';
import { LateDigest, type LateItem } from './late-digest.ts';
import { retainedForm } from './legacy-messages.ts';

/** The outcome of a change, and the fingerprint that identifies the change. */
export interface Result {
  /** A function computes it when it is first needed. */
  readonly fingerprint: Hash | (() => Hash);
  /** An error has a message only if it was retained below `FEATURE_LEVEL.errorCodes`. */
  readonly outcome: Outcome | Rejection;
}

/** A result that a session remembers. */
export class RememberedResult implements Result, LateItem {
  readonly seq: number;
  readonly outcome: Result['outcome'];
  /** Characters of the outcome. */
  readonly characters: number;
  isCounted = false;
  isGone = false;
  readonly #session: number;
  #fingerprint: Hash | (() => Hash);
  #hash: Hash | undefined;

  constructor(session: number, seq: number, { fingerprint, outcome }: Result) {
    this.seq = seq;
    this.outcome = outcome;
    this.characters = textOf(outcome).length;
    this.#session = session;
    this.#fingerprint = fingerprint;
  }

  /** Its characters if it is a large success, which can be evicted; otherwise 0. */
  get evictable(): number {
    return this.outcome.ok && this.characters > SHORT ? this.characters : 0;
  }

  get fingerprint(): Hash {
    if (typeof this.#fingerprint === 'function') this.#fingerprint = this.#fingerprint();
    return this.#fingerprint;
  }

  get hash(): Hash {
    this.#hash ??= hashOfBoth(
      hashOfNumbers(this.#session, this.seq),
      hashOfBoth(this.fingerprint, hashOfText(textOf(this.outcome))),
    );
    return this.#hash;
  }
}

/** The outcome as `JSON.stringify` has it, in half the time. */
function textOf(outcome: Result['outcome']): string {
  return encodeReply(undefined, outcome as Outcome);
}

/** The fields of a session without its results. */
type SessionFields = Pick<Session, 'id' | 'ttl' | 'used' | 'floor'> & Partial<Pick<Session, 'user'>>;

/**
 * A session of a client (thesis §6.3). It remembers the results of its changes, so that a repeated change is applied only once.
 * Copies of `Sessions` share a session until one of them changes it.
 */
export class Session implements LateItem {
  readonly owner: object;
  readonly id: number;
  /** Seconds that the session lasts after its last use. */
  readonly ttl: number;
  /** The id of the user who owns the session, if there was a login. */
  readonly user: number | undefined;
  /** The results by `seq`, the lowest first. Most are added and removed in this order. */
  readonly #results: RememberedResult[];
  /** The time of the last use, in milliseconds of cluster time. */
  #used: number;
  /** No result up to this `seq` is left. Changes up to it are refused, since they may have been applied. */
  #floor: number;
  #characters = 0;
  #evictable = 0;
  #hash: Hash | undefined;
  isCounted = false;
  isGone = false;

  constructor(
    owner: object,
    { id, ttl, used, floor, user }: SessionFields,
    results: RememberedResult[] = [],
  ) {
    this.owner = owner;
    this.id = id;
    this.ttl = ttl;
    this.user = user;
    this.#used = used;
    this.#floor = floor;
    this.#results = results;
  }

  /** A copy that can be changed. */
  copyFor(owner: object): Session {
    const copy = new Session(owner, this, this.#results.slice());
    copy.#characters = this.#characters;
    copy.#evictable = this.#evictable;
    copy.isCounted = this.isCounted;
    copy.#hash = this.#hash;
    return copy;
  }

  get used(): number {
    return this.#used;
  }

  get floor(): number {
    return this.#floor;
  }

  /** The characters of all remembered outcomes. */
  get characters(): number {
    return this.#characters;
  }

  /** The characters of the outcomes that can be evicted. */
  get evictable(): number {
    return this.#evictable;
  }

  /** Roughly the bytes of memory that the session takes. */
  get bytes(): number {
    return SESSION_BYTES + this.#results.length * RESULT_BYTES + this.#characters;
  }

  get results(): readonly RememberedResult[] {
    return this.#results;
  }

  /** The hash of the session without its results, which have their own hashes. */
  get hash(): Hash {
    const { id, ttl, user, used, floor } = this;
    this.#hash ??=
      user === undefined ? hashOfNumbers(id, ttl, used, floor) : hashOfNumbers(id, ttl, used, floor, user);
    return this.#hash;
  }

  resultOf(seq: number): RememberedResult | undefined {
    const found = this.#results[this.#placeOf(seq)];
    return found?.seq === seq ? found : undefined;
  }

  use(now: number): void {
    this.#used = now;
    this.#hash = undefined;
  }

  /** Remembers a result. It replaces an earlier one with the same `seq`. */
  keep(seq: number, result: Result): RememberedResult {
    const remembered = new RememberedResult(this.id, seq, result);
    const place = this.#placeOf(seq);
    const before = this.#results[place];
    if (before?.seq === seq) {
      this.#results[place] = remembered;
      this.#count(before, -1);
    } else if (place === this.#results.length) this.#results.push(remembered);
    else this.#results.splice(place, 0, remembered);
    this.#count(remembered, 1);
    return remembered;
  }

  /** Removes the result with the lowest `seq`. From then on, changes up to that `seq` are refused. `use` must follow. */
  forgetOldest(): RememberedResult {
    const oldest = this.#results.shift();
    if (oldest === undefined) throw new Error(`broken invariant: session ${this.id} has no result`);
    this.#count(oldest, -1);
    this.#floor = oldest.seq;
    return oldest;
  }

  /** Removes the results up to a `seq`, and returns them. */
  forgetThrough(seq: number): RememberedResult[] {
    const place = this.#placeOf(seq);
    const forgotten = this.#results.splice(0, this.#results[place]?.seq === seq ? place + 1 : place);
    for (const result of forgotten) this.#count(result, -1);
    this.#floor = seq;
    this.#hash = undefined;
    return forgotten;
  }

  #count({ characters, evictable }: RememberedResult, sign: 1 | -1): void {
    this.#characters += sign * characters;
    this.#evictable += sign * evictable;
  }

  /** The position of the result with this `seq`, or the position where it would be inserted. */
  #placeOf(seq: number): number {
    let end = this.#results.length;
    const newest = this.#results[end - 1];
    if (newest === undefined || newest.seq < seq) return end;
    let start = 0;
    while (start < end) {
      const middle = (start + end) >>> 1;
      if ((this.#results[middle] as RememberedResult).seq < seq) start = middle + 1;
      else end = middle;
    }
    return start;
  }
}

/** The most results that a session remembers. */
const MOST_RESULTS = 1_024;
/** The most characters of all results. Without this limit, large results could fill the memory of every node. */
const MOST_CHARACTERS = 8_388_608;
/**
 * The characters of evictable results in all sessions together. Results share their strings with the store, so the memory
 * limit does not bound them, but a snapshot spells out each one.
 */
export const MAX_EVICTABLE_CHARACTERS = 2 ** 29;
/** Results with at most this many characters are not shortened. */
const SHORT = 512;
/** Roughly the bytes of memory that a session takes, and each of its results, without the characters of the outcomes. */
const SESSION_BYTES = 400;
const RESULT_BYTES = 220;
/** The number of sessions that one step ends. */
const STRIDE = 16;

/**
 * All sessions with the results of their changes. Like the keys, they depend only on the log. So every node applies a repeated
 * change once, and ends a session at the same entry.
 */
export class Sessions {
  readonly #sessions: Tree<number, Session>;
  /** The time to check each session: its deadline or earlier. A use does not update it, since uses are frequent. */
  readonly #deadlines: Deadlines;
  readonly #digest: LateDigest;
  readonly #holdings: Holdings;
  #last: number;
  #bytes: number;
  /** The characters of all evictable results, and the sessions that have some, by the time of their last use. */
  #evictable: number;
  readonly #evictionOrder: Deadlines;
  /** Identifies the sessions that no copy shares. Only they may be changed in place. */
  #owner: object = {};

  /** Without `from`, this is empty. With it, this is a copy, made in O(1). `holdings` counts the sessions of each user. */
  constructor(holdings: Holdings, from?: Sessions) {
    this.#holdings = holdings;
    this.#sessions = from === undefined ? new BTree<number, Session>() : from.#sessions.clone();
    this.#deadlines = new Deadlines(from === undefined ? undefined : from.#deadlines);
    this.#digest = new LateDigest(from === undefined ? undefined : from.#digest);
    this.#last = from === undefined ? 0 : from.#last;
    this.#bytes = from === undefined ? 0 : from.#bytes;
    this.#evictable = from === undefined ? 0 : from.#evictable;
    this.#evictionOrder = new Deadlines(from === undefined ? undefined : from.#evictionOrder);
    if (from !== undefined) from.#owner = {};
  }

  get size(): number {
    return this.#sessions.size;
  }

  /** Roughly the bytes of memory that all sessions take. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The number of the last new session. No number is used twice. */
  get last(): number {
    return this.#last;
  }

  /** The next time to check for expired sessions, in milliseconds of cluster time. */
  get nextDue(): number | undefined {
    return this.#deadlines.next;
  }

  get digest(): Digest {
    return this.#digest.whole;
  }

  get(id: number): Session | undefined {
    return this.#sessions.get(id);
  }

  /** All sessions, in the order of their numbers. */
  *entries(): Generator<Session> {
    for (const [, session] of this.#sessions.entries()) yield session;
  }

  open(ttl: number, now: number, user?: number): Session {
    this.#last += 1;
    return this.#begin({ id: this.#last, ttl, used: now, floor: 0, user });
  }

  #begin(fields: SessionFields): Session {
    const session = new Session(this.#owner, fields);
    this.#sessions.set(session.id, session);
    this.#include(session);
    this.#deadlines.add(deadlineOf(session), session.id);
    if (session.user !== undefined) this.#holdings.add(session.user, 'sessions', 1);
    return session;
  }

  /** Records a use of a session, which extends its life. */
  use(session: Session, now: number): void {
    const own = this.#own(session);
    this.#exclude(own);
    own.use(now);
    this.#include(own);
  }

  /** Adds a session to the digest and the totals. While it changes, it is excluded from them. */
  #include(session: Session): void {
    this.#digest.add(session);
    this.#bytes += session.bytes;
    this.#evictable += session.evictable;
    if (session.evictable > 0) this.#evictionOrder.add(session.used, session.id);
  }

  #exclude(session: Session): void {
    this.#digest.remove(session);
    this.#bytes -= session.bytes;
    this.#evictable -= session.evictable;
    if (session.evictable > 0) this.#evictionOrder.delete(session.used, session.id);
  }

  /** Returns a session for changes. If a copy shares it, this is a new object. */
  #own(session: Session): Session {
    if (session.owner === this.#owner) return session;
    const own = session.copyFor(this.#owner);
    this.#sessions.set(own.id, own);
    return own;
  }

  /**
   * Retains the outcome of a write, and records the use. If there are too many results, the oldest are removed. If they are
   * too large, the oldest are evicted: the session only retains that these writes were applied.
   */
  remember(session: Session, seq: number, result: Result, now: number, level: number): void {
    // A total from before the limit need not shrink at once, which could take long. It only cannot grow.
    const maxEvictable = Math.max(MAX_EVICTABLE_CHARACTERS, this.#evictable);
    const own = this.#own(session);
    this.#exclude(own);
    this.#keep(own, seq, result);
    if (own.results.length > MOST_RESULTS) this.#digest.remove(own.forgetOldest());
    if (own.characters > MOST_CHARACTERS) this.#evict(own, MOST_CHARACTERS, level);
    own.use(now);
    this.#include(own);
    if (level < FEATURE_LEVEL.boundedSessionResults) return;
    while (this.#evictable > maxEvictable) this.#evictLeastRecentlyUsed(level);
  }

  #keep(session: Session, seq: number, result: Result): void {
    const remembered = session.keep(seq, result);
    this.#digest.add(remembered, remembered.characters >= LONG_TEXT);
  }

  /**
   * Forgets the results of all changes up to a `seq`, since the client has them (thesis §6.3). Returns the session, which can
   * be a new object.
   */
  forgetThrough(session: Session, seq: number): Session {
    if (seq <= session.floor) return session;
    const own = this.#own(session);
    this.#exclude(own);
    for (const forgotten of own.forgetThrough(seq)) this.#digest.remove(forgotten);
    this.#include(own);
    return own;
  }

  /** Evicts the large results of a session, the oldest first, until it has at most `maxCharacters`. */
  #evict(session: Session, maxCharacters: number, level: number): void {
    for (const remembered of session.results.filter(({ evictable }) => evictable > 0)) {
      if (session.characters <= maxCharacters) return;
      this.#digest.remove(remembered);
      this.#keep(session, remembered.seq, evictedResult(session.id, remembered, level));
    }
  }

  #evictLeastRecentlyUsed(level: number): void {
    const [[, id] = [0, 0]] = this.#evictionOrder.due(Number.POSITIVE_INFINITY, 1);
    const session = this.#sessions.get(id);
    if (session === undefined) throw new Error('broken invariant: no session has a result to evict');
    const own = this.#own(session);
    this.#exclude(own);
    this.#evict(own, 0, level);
    this.#include(own);
  }

  /** Whether at least this many sessions must be checked now. */
  hasManyDue(now: number, many: number): boolean {
    return this.#deadlines.due(now, many).length === many;
  }

  /** Ends the expired sessions. */
  *end(now: number): Generator<void, void, void> {
    for (;;) {
      const due = this.#deadlines.due(now, STRIDE);
      for (const [looked, id] of due) {
        this.#deadlines.delete(looked, id);
        const session = this.#sessions.get(id);
        if (session === undefined) throw new Error(`broken invariant: there is no session ${id} to end`);
        // Only the last use decides. The time of the next check can differ on a node that was restored from an image.
        if (isDue(deadlineOf(session), now)) this.#forget(session);
        else this.#deadlines.add(deadlineOf(session), id);
      }
      if (due.length < STRIDE) return;
      yield;
    }
  }

  #forget(session: Session): void {
    for (const result of session.results) this.#digest.remove(result);
    this.#exclude(session);
    this.#sessions.delete(session.id);
    if (session.user !== undefined) this.#holdings.add(session.user, 'sessions', -1);
  }

  /** Restores a session from an image. Its results are restored later. */
  restore(fields: SessionFields): void {
    if (this.#sessions.has(fields.id)) throw new Error(`session ${fields.id} is there already`);
    this.#begin(fields);
  }

  /** Restores a result of a session from an image. */
  restoreResult(id: number, seq: number, result: Result): void {
    const session = this.#sessions.get(id);
    if (session === undefined) throw new Error(`there is no session ${id} for this result`);
    if (session.resultOf(seq) !== undefined) throw new Error(`result ${seq} of session ${id} appears twice`);
    this.#exclude(session);
    this.#keep(session, seq, result);
    this.#include(session);
  }

  /** Restores the last number from an image. */
  restoreLast(last: number): void {
    this.#last = last;
  }
}

/** What replaces a result that is too large to retain. */
function evictedResult(
  session: number,
  { seq, fingerprint, outcome }: RememberedResult,
  level: number,
): Result {
  const { rev } = outcome as Success;
  const details = { definite: false, done: true, rev };
  const evicted = rejection('SESSION_EXPIRED', 'resultEvicted', { session, seq, rev }, details);
  return { fingerprint, outcome: retainedForm(evicted, level) };
}

function deadlineOf({ used, ttl }: Session): number {
  return used + ttl * 1_000;
}
