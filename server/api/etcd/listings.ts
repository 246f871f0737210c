import { hasRoom } from '../../../src/ports/room.ts';
import { SerialQueue } from '../../net/serial-queue.ts';
import { type Call, withoutRateLimit } from './call.ts';
import { EtcdError } from './errors.ts';

/** A listing with more items than this takes its turn. */
const MAX_CONCURRENT_ITEMS = 1_000;

export interface Listing<Item> {
  /** The revision of the last page. */
  readonly rev: number;
  readonly items: readonly Item[];
}

/** Reads the page at a cursor, which is null for the first. `next` is null for the last. */
type PageReader<Item, Cursor> = (
  cursor: Cursor | null,
  call: Call,
) => Promise<Listing<Item> & { next: Cursor | null }>;

/**
 * etcd lists all leases, users or roles in one reply, where the node has pages. No account charges a partial list, so
 * long ones are read one at a time, and only while the heap has room.
 */
export class Listings {
  readonly #longListings = new SerialQueue();

  async read<Item, Cursor>(call: Call, readPage: PageReader<Item, Cursor>): Promise<Listing<Item>> {
    const short = await readPages(call, readPage, MAX_CONCURRENT_ITEMS);
    if (short !== undefined) return short;
    // The first attempt has already counted against the user's rate limit.
    const long = this.#longListings.run(() =>
      readPages(withoutRateLimit(call), readPage, Number.POSITIVE_INFINITY),
    );
    return long as Promise<Listing<Item>>;
  }
}

/** Resolves with undefined if it would have to keep more than `maxItems` while it waits for a page. */
async function readPages<Item, Cursor>(
  call: Call,
  readPage: PageReader<Item, Cursor>,
  maxItems: number,
): Promise<Listing<Item> | undefined> {
  const items: Item[] = [];
  for (let cursor: Cursor | null = null; items.length <= maxItems;) {
    if (items.length > 0 && !hasRoom())
      throw new EtcdError('UNAVAILABLE', 'this node has no memory left for such a long list');
    const page = await readPage(cursor, call);
    for (const item of page.items) items.push(item);
    if (page.next === null) return { rev: page.rev, items };
    cursor = page.next;
  }
  return undefined;
}
