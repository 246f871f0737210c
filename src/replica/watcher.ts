import type { Client } from '../ports/requests.ts';
import type { WatchBatch } from './watch-batches.ts';
import type { WatchGroup } from './watch-groups.ts';

export type WatcherState =
  /** The reply with its id has not been sent yet, so nothing may be pushed. */
  | { readonly is: 'opening' }
  /** It was acknowledged early, and gets no events until a read barrier has confirmed its permission. */
  | { readonly is: 'unconfirmed' }
  /** It started at a past revision and has not caught up yet, which does not count as being slow. */
  | { readonly is: 'replaying' }
  /** It gets each revision when that is dispatched. */
  | { readonly is: 'live' }
  /**
   * It has missed a dispatch. `matchedBytes` is its group's count when it last got events. `batch` is a large revision
   * that it has yet to be sent, which it holds until its client stalls.
   */
  | { readonly is: 'lagging'; readonly matchedBytes: number; batch?: WatchBatch | undefined }
  | { readonly is: 'closed' };

/** A cursor over the history. It buffers no events, since the history has them. */
export interface Watcher {
  readonly client: Client;
  /** Unique per client. */
  readonly id: number;
  /** The login that started it, and the user whose quota it counts against. */
  readonly login: number | undefined;
  readonly user: number | undefined;
  readonly group: WatchGroup;
  /** The store's revision when it was opened. A replay ends there. */
  readonly openedRev: number;
  state: WatcherState;
  /** The first revision that it has not read. A live watcher is not told of revisions without events for it. */
  nextRev: number;
  /** The last revision with events that it was sent; 0 if none. */
  sentRev: number;
  notifiedAt: number;
}
