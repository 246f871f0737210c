/*
 * A hold keeps a view at its last values when the store's state is probably an accident: a required layer is missing,
 * or the cluster has been replaced by an empty one. Leased keys do not count as content, since their owners write them
 * again in a new cluster.
 *
 * An unclear base (`ViewLayers`) and an unreadable secret (`ViewDecryption`) also cause a hold.
 */
import { excerpt } from '../../src/wire/text.ts';
import { type ClientError, localError } from '../errors.ts';
import { type Layers, OPTIONAL_MARK } from './layer-names.ts';
import type { Feed } from './view-feed.ts';
import type { ViewLayers } from './view-layers.ts';

export interface HoldOptions {
  /** Names the keys in warnings. */
  readonly subject: string;
  /** The layers of a reader that merges them. */
  readonly layers?: Layers | undefined;
  /**
   * Whether the reader works without any key. If it once finds all its layers empty, no layer is required from then on.
   */
  readonly hasDefaults?: boolean;
}

export class ViewHold {
  readonly #options: HoldOptions;
  readonly #onWarning: (message: string) => void;
  #requiredLayers: readonly string[];
  #reason: string | undefined;

  constructor(options: HoldOptions, onWarning: (message: string) => void) {
    const { prefixes = [], required = [] } = options.layers ?? {};
    this.#options = options;
    this.#onWarning = onWarning;
    this.#requiredLayers = prefixes.length > 1 ? required : [];
  }

  get isActive(): boolean {
    return this.#reason !== undefined;
  }

  /** Why a view that has published nothing cannot start. */
  get startError(): ClientError | undefined {
    return this.#reason === undefined
      ? undefined
      : localError('KEY_NOT_FOUND', this.#reason, { op: 'watch' });
  }

  /** Starts, continues or ends the hold. A view that has entries warns of each new reason, and of the end. */
  update(reason: string | undefined, hasEntries: boolean): void {
    if (reason === this.#reason) return;
    this.#reason = reason;
    if (!hasEntries) return;
    const { subject } = this.#options;
    this.#onWarning(
      reason === undefined
        ? `${subject} is followed again`
        : `${subject} keeps its values, because ${reason}`,
    );
  }

  /** Why the staged entries must be held back, if at all. They must be from one revision. */
  findReason(feeds: readonly Feed[], isOtherCluster: boolean, layers?: ViewLayers): string | undefined {
    const isEmpty = feeds.every(feed => feed.nextUnleasedCount === 0);
    if (isEmpty && isOtherCluster && feeds.some(feed => feed.unleasedCount > 0))
      return 'the cluster has been replaced, and the new one has none of its keys; restore them';
    const empty = this.#requiredLayers.length === 0 ? [] : (layers?.emptyPrefixes ?? []);
    if (this.#options.hasDefaults && empty.length === this.#options.layers?.prefixes.length)
      this.#requiredLayers = [];
    if (isEmpty && this.#options.hasDefaults) return undefined;
    const missing = this.#describeMissingLayers(empty);
    // If there is no key at all, a reader without defaults reports that itself. This check copies the entries, so it
    // runs last.
    const hasNoKey = () => isEmpty && feeds.every(feed => [...feed.nextEntries.values()].length === 0);
    return missing === undefined || hasNoKey() ? layers?.findProblem() : missing;
  }

  #describeMissingLayers(empty: readonly string[]): string | undefined {
    const missing = [...new Set(empty)].filter(prefix => this.#requiredLayers.includes(prefix));
    if (missing.length === 0) return undefined;
    const names = missing.map(prefix => excerpt(prefix)).join(' and ');
    const problem =
      missing.length === 1 ? `the layer ${names} is missing` : `the layers ${names} are missing`;
    const optional = excerpt(OPTIONAL_MARK + missing[0]);
    return `${problem}; correct the name, create the layer with raftline apply, or write ${optional} if it may be empty`;
  }
}
