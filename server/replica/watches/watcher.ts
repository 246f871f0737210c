import { SmallSet } from '../../../src/collections/small-set.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { hasPrefix, stemOfPrefix } from '../../../src/wire/binary-key.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import { OBJECT_BYTES, stringBytes } from '../../memory/sizes.ts';
import type { Client, Notification } from '../../ports/requests.ts';
import type { KeyEvent, Revision } from '../../state/history.ts';
import type { Work } from '../../state/work.ts';

export type WatcherState =
  /** The reply with the watch id has not been sent yet, so no notification may be sent. */
  | { readonly is: 'opening' }
  /** The watch is acknowledged, but gets no events until a read barrier has confirmed its permission. */
  | { readonly is: 'unconfirmed' }
  /** The watch started at a past revision and has not caught up yet. This does not count as a slow consumer. */
  | { readonly is: 'replaying' }
  /** The watch is up to date, and gets each new revision as it is dispatched. */
  | { readonly is: 'live' }
  /**
   * The watch has fallen behind. `matchedBytes` is the value of `WatchGroup.matchedBytes` when it last got events.
   * `batch` is a large or compacted revision that is waiting to be sent, and is dropped if the client stalls.
   */
  | { readonly is: 'lagging'; readonly matchedBytes: number; batch?: WatchBatch | undefined }
  | { readonly is: 'closed' };

/** Shared, since a node may have a million watchers in this state. */
export const LIVE: WatcherState = { is: 'live' };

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
  /** The first revision that it has not read. While it is live, only revisions with matching events advance this. */
  nextRev: number;
  /** The last revision with events that it was sent; 0 if none. */
  sentRev: number;
  /** These three belong to the `SilenceOrder`. */
  notifiedAt: number;
  earlier: Watcher | undefined;
  later: Watcher | undefined;
}

/** The notifications of a group for the revisions from `firstRev` up to but excluding `nextRev`. There may be none. */
export interface WatchBatch {
  readonly firstRev: number;
  readonly nextRev: number;
  readonly notifications: readonly Notification[];
  readonly bytes: number;
}

/** What a watch selects: a key, a prefix or the cluster, and the optional fields of its events. */
export type WatchSelection = Pick<RequestOf<'watch'>, 'op' | 'key' | 'prefix' | 'cluster' | 'prev' | 'who'>;

/** The watchers that have the same selection, and so can share notifications. */
export class WatchGroup {
  readonly selection: WatchSelection;
  /** The string with which every selected key starts. */
  readonly stem: string;
  readonly watchers = new SmallSet<Watcher>();
  /** The total size of all events dispatched to this group so far. It measures a lagging watcher's backlog. */
  matchedBytes = 0;

  constructor(selection: WatchSelection) {
    this.selection = selection;
    this.stem = stemOf(selection);
  }

  /** Estimated memory use, without the watchers. */
  get bytes(): number {
    return OBJECT_BYTES.watchGroup + stringBytes(this.stem);
  }

  includes(other: string): boolean {
    const { key, prefix } = this.selection;
    return prefix === undefined ? other === key : hasPrefix(other, prefix);
  }

  /** Returns the events of a revision that match the group's selection. */
  *select(revision: Revision): Work<Revision> {
    const events: KeyEvent[] = [];
    for (let index = 0; index < revision.length; index += 1) {
      const event = revision[index] as KeyEvent;
      if (this.includes(event.key)) events.push(event);
      if ((index + 1) % THRESHOLDS.visitsPerStep === 0) yield;
    }
    return events.length === revision.length ? revision : events;
  }
}

export function stemOf({ key, prefix = '' }: WatchSelection): string {
  return key ?? stemOfPrefix(prefix);
}
