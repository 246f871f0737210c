import { isBeforeEnd, type KeyRange, rangeOf } from '../kv/key-range.ts';
import type { Account } from '../memory/ledger.ts';
import { LARGE_REPLY_BYTES } from '../memory/reply-reservations.ts';
import { SharedReply } from '../memory/shared-reply.ts';
import { OBJECT_BYTES, stringBytes, valueBytes } from '../memory/sizes.ts';
import type { Responder } from '../ports/requests.ts';
import { estimatePageBytes, type PageItem } from '../state/reply-size.ts';
import type { Store } from '../state/store.ts';
import { byCodePoint } from '../wire/key-order.ts';
import { LIMITS } from '../wire/limits.ts';
import type { Request, RequestOf } from '../wire/ops.ts';
import type { Outcome } from '../wire/reply.ts';
import type { ReplicaContext } from './context.ts';

/** A page that nobody has read for this long is dropped. */
const MAX_UNUSED_MS = 1_000;
/** Building a page costs more than checking this many events of the history for each of its keys. */
const MAX_EVENTS_PER_KEY = 8;

type PageQuery = RequestOf<'list'> | RequestOf<'range'>;
type Reader = Pick<Responder, 'login' | 'maxReplyBytes'>;

/** The result of a recent `list` or `range`. */
interface Page {
  readonly range: KeyRange;
  readonly keyCount: number;
  readonly replyBytes: number;
  readonly maxReplyBytes: number | undefined;
  /** Kept from the second equal read on, so that a scan of the store leaves no copy of it behind. */
  readonly reply: SharedReply | undefined;
  /** What the account was charged, apart from the encodings of the reply. */
  readonly chargedBytes: number;
  /** A revision at which the keys of the range were those of the page. */
  rev: number;
  /** The time of the first sweep after the last read. */
  unusedSince: number | undefined;
}

/**
 * Shares the reply between equal reads of unchanged keys, since a fleet that starts reads one prefix thousands of
 * times. Each read has waited for its own read index before it gets here, and its own permission is checked.
 *
 * Writes know nothing of this. Instead, a read looks at the revisions since the page was last valid, so a page
 * outlives writes to other keys. Pages are charged to `replies`, and are dropped as soon as clients need that account.
 */
export class SharedReads {
  readonly #store: Store;
  readonly #account: Account;
  readonly #pages = new Map<string, Page>();

  constructor({ store, ledger }: Pick<ReplicaContext, 'store' | 'ledger'>) {
    this.#store = store;
    this.#account = ledger.accounts.replies;
    this.#account.dropCache = () => this.clear();
  }

  /** The outcome of a read, if an equal one has left it. */
  find(request: Request, { login, maxReplyBytes }: Reader): Outcome | undefined {
    if (this.#pages.size === 0 || !isPageQuery(request)) return undefined;
    const store = this.#store;
    const page = this.#currentPage(nameOf(request, maxReplyBytes));
    if (page?.reply === undefined || page.maxReplyBytes !== maxReplyBytes) return undefined;
    if (!this.#isUnchangedSince(this.#revisionOf(request), page)) return undefined;
    const keys = request.op === 'range' ? store : undefined;
    if (store.access.checkPermission(login, request, keys) !== undefined) return undefined;
    page.unusedSince = undefined;
    return page.reply.at(store.rev);
  }

  /** The size of a reply, if it is known without visiting the keys. */
  replyBytesOf(request: Request, maxReplyBytes: number | undefined): number | undefined {
    if (this.#pages.size === 0 || !isPageQuery(request)) return undefined;
    return this.#currentPage(nameOf(request, maxReplyBytes))?.replyBytes;
  }

  /** Called with an outcome that was just read from the store, before it is sent. */
  record(request: Request, { maxReplyBytes }: Reader, outcome: Outcome): void {
    if (!isPageQuery(request) || !outcome.ok) return;
    const items = (outcome.entries ?? outcome.keys) as readonly PageItem[];
    const replyBytes = estimatePageBytes(items);
    // A small reply is cheap to build, and one that exceeds a line has to be encoded in steps.
    if (replyBytes < LARGE_REPLY_BYTES || replyBytes > LIMITS.line) return;
    const range = rangeOf(request);
    const keyCount = items.length;
    if (!this.#isUnchangedSince(this.#revisionOf(request), { range, keyCount })) return;
    const name = nameOf(request, maxReplyBytes);
    const isRepeat = this.#currentPage(name) !== undefined;
    this.#drop(name);
    // The name is at least as long as the bounds of the range. The values count too, since writes may replace them.
    const chargedBytes = OBJECT_BYTES.page + 3 * stringBytes(name) + (isRepeat ? valueBytes(outcome) : 0);
    if (!this.#account.reserve(chargedBytes)) return;
    const reply = isRepeat ? new SharedReply(outcome, this.#account) : undefined;
    const { rev } = outcome;
    const page = {
      range,
      keyCount,
      replyBytes,
      maxReplyBytes,
      reply,
      chargedBytes,
      rev,
      unusedSince: undefined,
    };
    this.#pages.set(name, page);
  }

  sweep(now: number): void {
    for (const [name, page] of this.#pages) {
      page.unusedSince ??= now;
      if (now - page.unusedSince >= MAX_UNUSED_MS) this.#drop(name);
    }
  }

  clear(): void {
    for (const name of this.#pages.keys()) this.#drop(name);
  }

  #revisionOf(query: PageQuery): number {
    return (query.op === 'range' ? query.rev : undefined) ?? this.#store.rev;
  }

  /** Drops the page instead if its keys may have changed. */
  #currentPage(name: string): Page | undefined {
    const page = this.#pages.get(name);
    if (page === undefined) return undefined;
    if (this.#isUnchangedSince(page.rev, page)) page.rev = this.#store.rev;
    else this.#drop(name);
    return this.#pages.get(name);
  }

  /** False if the history cannot tell, or would take longer to read than the page. */
  #isUnchangedSince(since: number, { range, keyCount }: Pick<Page, 'range' | 'keyCount'>): boolean {
    const { history, rev: latest } = this.#store;
    let eventsLeft = MAX_EVENTS_PER_KEY * keyCount;
    for (let rev = since + 1; rev <= latest; rev += 1) {
      const events = history.at(rev);
      if (events === undefined || events.length > eventsLeft) return false;
      eventsLeft -= events.length;
      for (const { key } of events)
        if (byCodePoint(key, range.from) >= 0 && isBeforeEnd(key, range)) return false;
    }
    return since <= latest;
  }

  #drop(name: string): void {
    const page = this.#pages.get(name);
    if (page === undefined) return;
    this.#pages.delete(name);
    this.#account.release(page.chargedBytes);
    page.reply?.release();
  }
}

function isPageQuery(request: Request): request is PageQuery {
  return request.op === 'list' || request.op === 'range';
}

/** Equal for queries that select the same entries. Protocols with a size limit of their own get their own pages. */
function nameOf(query: PageQuery, maxReplyBytes: number | undefined): string {
  const { id, timeout, forward, read, rev, ...selection } = query as RequestOf<'range'>;
  return JSON.stringify([selection, maxReplyBytes === undefined]);
}
