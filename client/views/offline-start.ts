import { formatAge, formatIsoTime } from '../../src/text/time.ts';
import { type ClientContext, SlowStartWarning } from '../context/context.ts';
import type { ClientError } from '../errors.ts';
import { type CacheFile, hasTargets, type SavedView } from './cache-file.ts';
import { type EntryLookup, lookupIn, traceLookups } from './entry-lookup.ts';
import type { LayerFinder } from './layer-finder.ts';
import { decryptSaved } from './view-decryption.ts';
import type { ViewLayers } from './view-layers.ts';
import type { ViewSecrets } from './view-secrets.ts';
import type { WatchTarget } from './watch.ts';

interface StartParts {
  readonly subject: string;
  readonly file: CacheFile | undefined;
  readonly secrets: ViewSecrets | undefined;
  readonly layers: ViewLayers | undefined;
  readonly finder: LayerFinder;
  /** Calls the reader of the view, whose lookups show which keys it needs. */
  read(entriesOf: EntryLookup): unknown;
  timesOut(): boolean;
  /** The view must publish the saved entries, and follow these targets from now on. */
  onSaved(saved: SavedView, targets: ReadonlyMap<string, WatchTarget>): void;
  onFailure(error: Error): void;
  onWarning(message: string): void;
}

/** What a view does if it cannot reach the cluster before its first load: it uses its cache file, fails, or waits. */
export class OfflineStart {
  readonly #context: ClientContext;
  readonly #parts: StartParts;
  readonly #slowStartWarning: SlowStartWarning;
  #isOver = false;

  constructor(context: ClientContext, parts: StartParts) {
    this.#context = context;
    this.#parts = parts;
    this.#slowStartWarning = new SlowStartWarning(context, `the watch of ${parts.subject}`);
  }

  /** The view is closed, or it has loaded and outlasts any outage from now on. */
  end(): void {
    this.#isOver = true;
  }

  handleFailedAttempt(error: ClientError): void {
    if (this.#isOver) return;
    const { file, secrets, layers, finder, timesOut, onFailure } = this.#parts;
    // The cache file is for outages, and an exceeded quota or rate limit is not one.
    const saved = error.code === 'LIMIT_REACHED' ? undefined : file?.load();
    if (saved !== undefined) finder.addSaved(saved);
    const start = () => {
      if (this.#isOver || (file && saved && this.#startFromFile(file, saved, error))) return;
      if (this.#context.failFast || timesOut()) onFailure(error);
      else this.#slowStartWarning.recordFailure(error);
    };
    if (saved === undefined || secrets === undefined) start();
    else
      decryptSaved(secrets, saved, layers)
        .then(start)
        .catch(failure => this.#isOver || onFailure(failure));
  }

  /** Returns false if the file is for other keys. */
  #startFromFile(file: CacheFile, saved: SavedView, cause: ClientError): boolean {
    const { subject, secrets, read, onSaved, onWarning } = this.#parts;
    const { targets } = traceLookups(
      read,
      lookupIn(saved.sections, entry => secrets?.reveal(entry) ?? entry),
    );
    if (!hasTargets(saved, [...targets.values()])) {
      file.warnOfOtherTargets();
      return false;
    }
    this.end();
    const ageMs = Math.max(0, this.#context.clock.date() - saved.confirmedAt);
    const age = `${formatAge(ageMs)} ago (${formatIsoTime(saved.confirmedAt)})`;
    onWarning(
      `${subject} may be stale: using revision ${saved.rev} from ${file.name}, last confirmed ${age}, because the cluster is unavailable: ${cause.message}`,
    );
    onSaved(saved, targets);
    return true;
  }
}
