/**
 * The records of kept versions in an image (see `serializeStore`): each `{keptSince: {prefix, rev, date}}`, each
 * `{purge: {from, to, rev, date}}`, and for each key `{versions: {key, count, isDeleted, trimmed}}`, followed by `count`
 * records `{change: {rev, item, owner, prev, date, user, message}}`. The hash of the image verifies their content.
 */
import type { Entry } from '../../src/kv/keyspace.ts';
import { type Attribution, UNATTRIBUTED } from './history.ts';
import type { KeptChange, KeptVersions, Moment, Purge } from './kept-versions.ts';
import { type StringPool, shareIfEqual } from './string-pool.ts';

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

/** Shares strings and attributions as the store that was saved did, so that loading it needs no more memory. */
export class KeptVersionsReader {
  readonly #versions: KeptVersions;
  readonly #strings: StringPool;
  readonly #userNames = new Map<string | undefined, string | undefined>();
  /** The key whose changes are being read. */
  #current: VersionsRecord | undefined;
  #changes: KeptChange[] = [];
  #attribution = UNATTRIBUTED;

  constructor(versions: KeptVersions, strings: StringPool) {
    this.#versions = versions;
    this.#strings = strings;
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

  #addChange(record: ChangeRecord): void {
    if (this.#current === undefined) throw new Error('change record without a key');
    const { rev, item, owner, prev } = record;
    const { count, isDeleted, trimmed } = this.#current;
    const key = this.#changes[0]?.key ?? this.#strings.find(this.#current.key);
    if (typeof prev?.value === 'string') this.#shareValue(prev);
    const attribution = this.#attributionOf(record);
    this.#attribution = attribution;
    if (this.#changes.push({ key, rev, item, owner, prev, attribution }) < count) return;
    this.#versions.restore(key, this.#changes, isDeleted, trimmed);
    this.#current = undefined;
  }

  /** A write with `keep` leaves the value of the change before it. */
  #shareValue(entry: Entry): void {
    const earlier = this.#changes.at(-1)?.prev?.value;
    Object.assign(entry, { value: shareIfEqual(earlier, this.#strings.find(entry.value)) });
  }

  /** Consecutive revisions share an attribution, but the records are in the order of their keys. */
  #attributionOf(record: ChangeRecord): Attribution {
    const { date, message } = record;
    const isEqual = (other: Attribution) =>
      date === other.date && record.user === other.user && message === other.message;
    if (isEqual(this.#attribution)) return this.#attribution;
    const shared = this.#versions.attributionsAround(record).find(isEqual);
    if (shared !== undefined) return shared;
    if (!this.#userNames.has(record.user)) this.#userNames.set(record.user, record.user);
    const user = this.#userNames.get(record.user);
    return message === undefined ? { date, user } : { date, user, message };
  }
}
