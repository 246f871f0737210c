import type { Entry } from '../results.ts';
import type { SavedView } from './cache-file.ts';
import { lookupIn } from './entry-lookup.ts';
import type { Feed } from './view-feed.ts';
import type { SecretFinder, ViewSecrets } from './view-secrets.ts';
import { idOfTarget } from './watch.ts';

interface DecryptionParts {
  /** The feeds of the view, by the id of their target. */
  readonly feeds: ReadonlyMap<string, Feed>;
  readonly stopped: AbortSignal;
  readonly findSecrets: SecretFinder | undefined;
  onDecrypted(): void;
  onFailure(error: Error): void;
  onWarning(message: string): void;
}

/** The step between staging and publishing in a view with an identity: decrypts, and leaves out what is unreadable. */
export class ViewDecryption {
  /** Whether the staged entries are being decrypted. The view must not advance meanwhile. */
  isRunning = false;
  readonly #secrets: ViewSecrets;
  readonly #parts: DecryptionParts;

  constructor(secrets: ViewSecrets, parts: DecryptionParts) {
    this.#secrets = secrets;
    this.#parts = parts;
  }

  /** The keys whose published values have been decrypted, unless they are overridden. */
  get decryptedKeys(): string[] {
    const { feeds, findSecrets } = this.#parts;
    const keys = [...feeds.values()].flatMap(({ decryptedKeys }) => [...decryptedKeys]);
    if (keys.length === 0 || findSecrets === undefined) return keys;
    const storedAt = (prefix: string) => feeds.get(idOfTarget({ prefix }))?.storedEntries ?? new Map();
    const usedKeys = new Set(Array.from(findSecrets(storedAt, keys), ({ key }) => key));
    return keys.filter(key => usedKeys.has(key));
  }

  /** Returns false if no staged entry has to be decrypted. Otherwise `onDecrypted` or `onFailure` follows. */
  start(): boolean {
    const { feeds, stopped, onDecrypted, onFailure } = this.#parts;
    const sealed = [...feeds.values()].flatMap(feed => feed.sealedEntries);
    if (sealed.length === 0) return false;
    const decryptAll = async () => {
      for (const entry of sealed) if (!stopped.aborted) await this.#secrets.decrypt(entry);
    };
    this.isRunning = true;
    decryptAll().then(() => {
      this.isRunning = false;
      onDecrypted();
    }, onFailure);
    return true;
  }

  /**
   * A needed value that cannot be decrypted is an error at the start. Later, one bad value must not stop all updates.
   * It is then left out even if it is unused, since the reader may yet fall back to its key.
   */
  discardUnreadable(): void {
    const { feeds, stopped, onFailure, onWarning } = this.#parts;
    const owners = new Map<Entry, Feed>(
      [...feeds.values()].flatMap(feed => feed.unreadableEntries.map(entry => [entry, feed] as const)),
    );
    const storedAt = (prefix: string) => feeds.get(idOfTarget({ prefix }))?.nextEntries;
    const failures = this.#secrets.findFailures([...owners.keys()], storedAt);
    let hasDiscarded = false;
    for (const [entry, feed] of owners) {
      const error = feed.toleratesUnreadable(entry.key) ? failures.get(entry) : this.#secrets.errorOf(entry);
      if (error === undefined) continue;
      if (!feed.isLoaded) {
        onFailure(error);
        return;
      }
      feed.discard(entry, error);
      hasDiscarded = true;
      onWarning(`${error.message}; this change of the key is ignored`);
    }
    // The reader may now need another secret.
    if (hasDiscarded && !stopped.aborted) this.discardUnreadable();
  }
}

/** Decrypts the entries of a cache file. Rejects if the reader needs one that is unreadable. */
export async function decryptSaved(secrets: ViewSecrets, { sections }: SavedView): Promise<void> {
  const entries = sections.flatMap(section => section.entries);
  for (const entry of entries) if (secrets.isSealed(entry)) await secrets.decrypt(entry);
  const entriesOf = lookupIn(sections);
  const unreadable = entries.filter(entry => secrets.errorOf(entry));
  const [error] = secrets.findFailures(unreadable, prefix => entriesOf({ prefix })).values();
  if (error !== undefined) throw error;
}
