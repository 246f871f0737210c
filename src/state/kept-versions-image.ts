/**
 * The records of kept versions in an image (see `serializeStore`): each `{keptSince: {prefix, rev, date}}`, each
 * `{purge: {from, to, rev, date}}`, and for each key `{versions: {key, count, isDeleted, trimmed}}`, followed by `count`
 * records `{change: {rev, item, owner, prev, date, user, message}}`. The hash of the image verifies their content.
 */
import { type Attribution, UNATTRIBUTED } from './history.ts';
import type { KeptChange, KeptVersions, Moment, Purge } from './kept-versions.ts';

interface VersionsRecord {
  readonly key: string;
  readonly count: number;
  readonly isDeleted: boolean;
  readonly trimmed: Moment | undefined;
}

type ChangeRecord = Omit<KeptChange, 'key' | 'attribution'> & Attribution;

export function* serializeKeptVersions(versions: KeptVersions): Generator<unknown> {
  for (const [prefix, start] of versions.starts) yield { keptSince: { prefix, ...start } };
  for (const purge of versions.purges) yield { purge };
  for (const [key, { changes, isDeleted, trimmed }] of versions.inRange({ from: '', to: undefined })) {
    yield { versions: { key, count: changes.length, isDeleted, trimmed } satisfies VersionsRecord };
    for (const { rev, item, owner, prev, attribution } of changes)
      yield { change: { rev, item, owner, prev, ...attribution } satisfies ChangeRecord };
  }
}

export class KeptVersionsReader {
  readonly #versions: KeptVersions;
  /** The key whose changes are being read. */
  #current: VersionsRecord | undefined;
  #changes: KeptChange[] = [];
  #attribution = UNATTRIBUTED;

  constructor(versions: KeptVersions) {
    this.#versions = versions;
  }

  addRecord(name: 'keptSince' | 'purge' | 'versions' | 'change', content: unknown): void {
    if (name === 'keptSince') {
      const { prefix, ...start } = content as Moment & { readonly prefix: string };
      this.#versions.setStart(prefix, start);
    } else if (name === 'purge') this.#versions.restorePurge(content as Purge);
    else if (name === 'change') this.#addChange(content as ChangeRecord);
    else {
      this.#current = content as VersionsRecord;
      this.#changes = [];
    }
  }

  #addChange({ rev, item, owner, prev, date, user, message }: ChangeRecord): void {
    if (this.#current === undefined) throw new Error('change record without a key');
    const { key, count, isDeleted, trimmed } = this.#current;
    // The keys of one write are often adjacent, and share their attribution as they did in the store that was saved.
    const last = this.#attribution;
    if (date !== last.date || user !== last.user || message !== last.message)
      this.#attribution = message === undefined ? { date, user } : { date, user, message };
    const attribution = this.#attribution;
    if (this.#changes.push({ key, rev, item, owner, prev, attribution }) < count) return;
    this.#versions.restore(key, this.#changes, isDeleted, trimmed);
    this.#current = undefined;
  }
}
