import { isBeforeEnd, type KeyRange, rangeOf } from '../../../src/kv/key-range.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { byCodePoint } from '../../../src/wire/key-order.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import type { Request, RequestOf } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import type { Account } from '../../memory/ledger.ts';
import { SharedReply } from '../../memory/shared-reply.ts';
import { OBJECT_BYTES, stringBytes, valueBytes } from '../../memory/sizes.ts';
import { clientOriginOf, type Responder } from '../../ports/requests.ts';
import { estimatePageBytes, type PageItem } from '../../state/reply-size.ts';
import type { Store } from '../../state/store.ts';
import type { ReplicaContext } from '../context.ts';

/** A page that nobody has read for this long is dropped. */
const MAX_UNUSED_MS = 1_000;
/** Building a page costs more than checking this many events of the history for each of its keys. */
const MAX_EVENTS_PER_KEY = 8;

type PageQuery = RequestOf<'list'> | RequestOf<'range'>;
type Reader = Pick<Responder, 'login' | 'origin'>;

/** The result of a recent `list` or `range`. */
interface Page {
  readonly range: KeyRange;
  readonly keyCount: number;
  readonly replyBytes: number;
  readonly maxReplyBytes: number | undefined;
  /** The reply is cached only once the read is repeated, so that a one-off scan does not fill the cache. */
  readonly reply: SharedReply | undefined;
  /** The bytes charged to the `replies` account for this page, not counting the encodings of its reply. */
  readonly chargedBytes: number;
  /** The latest revision at which the page is known to be up to date. */
  rev: number;
  /** The time of the first sweep after the last read. */
  unusedSince: number | undefined;
}

/**
 * Caches the replies to identical `list` and `range` reads, since thousands of clients may read the same prefix when
 * they start. Each read has waited for its own read index before it gets here, and its own permission is checked.
 *
 * Writes do not invalidate the cache. Instead, a read checks the history for changes in the page's range since it was
 * last valid. Pages are charged to the `replies` account, and are dropped as soon as clients need that memory.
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

  /** The cached outcome of an identical read, if it is still valid and the user has permission. */
  find(request: Request, reader: Reader): Outcome | undefined {
    if (this.#pages.size === 0 || !isPageQuery(request)) return undefined;
    const store = this.#store;
    const maxReplyBytes = clientOriginOf(reader)?.maxReplyBytes;
    const page = this.#currentPage(nameOf(request, maxReplyBytes));
    if (page?.reply === undefined || page.maxReplyBytes !== maxReplyBytes) return undefined;
    if (!this.#isUnchangedSince(this.#revisionOf(request), page)) return undefined;
    const keys = request.op === 'range' ? store : undefined;
    if (store.access.checkPermission(reader.login, request, keys) !== undefined) return undefined;
    page.unusedSince = undefined;
    return page.reply.at(store.rev);
  }

  /** The size of a reply, if it is known without visiting the keys. */
  replyBytesOf(request: Request, maxReplyBytes: number | undefined): number | undefined {
    if (this.#pages.size === 0 || !isPageQuery(request)) return undefined;
    return this.#currentPage(nameOf(request, maxReplyBytes))?.replyBytes;
  }

  /** Called with an outcome that was just read from the store, before it is sent. */
  record(request: Request, reader: Reader, outcome: Outcome): void {
    if (!isPageQuery(request) || !outcome.ok) return;
    const items = (outcome.entries ?? outcome.keys) as readonly PageItem[];
    const replyBytes = estimatePageBytes(items);
    // A reply above `LIMITS.line` has to be encoded in steps.
    if (replyBytes < THRESHOLDS.sharedReplyBytes || replyBytes > LIMITS.line) return;
    const range = rangeOf(request);
    const keyCount = items.length;
    if (!this.#isUnchangedSince(this.#revisionOf(request), { range, keyCount })) return;
    const maxReplyBytes = clientOriginOf(reader)?.maxReplyBytes;
    const name = nameOf(request, maxReplyBytes);
    const isRepeat = this.#currentPage(name) !== undefined;
    this.#drop(name);
    // Each range bound is at most as long as the name. Values count too, since the cache may outlive them in the store.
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

  /** The cached page with this name. If its keys may have changed, drops it and returns undefined. */
  #currentPage(name: string): Page | undefined {
    const page = this.#pages.get(name);
    if (page === undefined) return undefined;
    if (this.#isUnchangedSince(page.rev, page)) page.rev = this.#store.rev;
    else this.#drop(name);
    return this.#pages.get(name);
  }

  /** Whether no key in the range has changed. Also false if the history is compacted, or too long to scan. */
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

/** The cache key of a query. Protocols with their own limit on the reply size get separate entries. */
function nameOf(query: PageQuery, maxReplyBytes: number | undefined): string {
  const { id, timeout, forward, read, rev, ...selection } = query as RequestOf<'range'>;
  return JSON.stringify([selection, maxReplyBytes === undefined]);
}
