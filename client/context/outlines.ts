/* Keeps outlines out of what applications list and watch. */
import { listingFilter } from '../../config/document/listing.ts';
import type { WatchUpdate } from '../results.ts';
import type { ClientContext } from './context.ts';

const KEEPS_OUTLINES = Symbol('keepsOutlines');

/** An internal option of `list`, `listAt`, `watch` and `cached`, for code that reads documents or copies keys. */
export const WITH_OUTLINES: object = { [KEEPS_OUTLINES]: true };

export type KeyFilter = (item: string | { readonly key: string }) => boolean;

/** Which keys, entries or events a call with this prefix and these options shows. */
export function keyFilterOf(context: ClientContext, prefix: string, options: object | undefined): KeyFilter {
  // A method that is the callback of `map` gets an index as its options, and the node rejects a prefix of another type.
  if (KEEPS_OUTLINES in Object(options) || typeof prefix !== 'string') return () => true;
  const isListed = listingFilter(context.absoluteKey(prefix));
  return item => isListed(typeof item === 'string' ? item : item.key);
}

/** A revision that is left without events is dropped, unless the watch reports progress. */
export async function* filterUpdates(
  updates: AsyncIterable<WatchUpdate>,
  isShown: KeyFilter,
  reportsProgress = false,
): AsyncGenerator<WatchUpdate, void, void> {
  for await (const update of updates) {
    if (update.type === 'reset') yield { ...update, entries: update.entries.filter(isShown) };
    else {
      const events = update.events.filter(isShown);
      if (events.length > 0 || reportsProgress) yield { ...update, events };
    }
  }
}
