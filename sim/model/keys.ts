import type { LeaseId } from '../../src/wire/fields.ts';

/** The state of a key, as a read returns it. */
export interface KeyState {
  readonly value: string | null;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
  readonly lease?: LeaseId;
}

export interface KeyEntry extends KeyState {
  readonly key: string;
}

export const ABSENT: KeyState = { value: null, create: 0, mod: 0, version: 0 };

export interface KeyChange {
  readonly key: string;
  readonly after: KeyState;
  readonly before: KeyState;
}

/** How a request names keys: one `key`, those from `key` up to `to`, or those with a `prefix`. */
export interface Selector {
  readonly key?: string | undefined;
  readonly to?: string | undefined;
  readonly prefix?: string | undefined;
}

interface Version {
  readonly rev: number;
  readonly state: KeyState;
  /** The id of the user who wrote this version. */
  readonly owner: number | undefined;
}

export const DATA_URL_HEADER = 'data:application/octet-stream;base64,';

/** Long strings are compared in chunks of this many characters, which is faster. */
const COMPARE_CHUNK_CHARS = 4_096;

/** The bytes of a key, as a `latin1` string. A lone surrogate stands for its low byte. */
export function bytesOfKey(key: string): string {
  return key.replace(/[^\0-\x7f]/gu, character =>
    character.isWellFormed()
      ? Buffer.from(character).toString('latin1')
      : String.fromCharCode(character.charCodeAt(0) & 0xff),
  );
}

export function startsWithBytes(key: string, prefix: string): boolean {
  return prefix.isWellFormed() ? key.startsWith(prefix) : bytesOfKey(key).startsWith(bytesOfKey(prefix));
}

/** Compares the bytes of two values. A canonical data URL stands for its content. */
export function compareValueBytes(a: string, b: string): number {
  const bytesOf = (value: string): Buffer => {
    const content = Buffer.from(value.slice(DATA_URL_HEADER.length), 'base64');
    return value === DATA_URL_HEADER + content.toString('base64') ? content : Buffer.from(value);
  };
  return Buffer.compare(bytesOf(a), bytesOf(b));
}

/** Compares by bytes. JavaScript's `<` compares UTF-16 units, which puts emoji before U+FFFD. */
export function compareStrings(a: string, b: string): number {
  if (a === b) return 0;
  if (!a.isWellFormed() || !b.isWellFormed()) return bytesOfKey(a) < bytesOfKey(b) ? -1 : 1;
  let index = 0;
  while (
    index + COMPARE_CHUNK_CHARS < a.length &&
    a.slice(index, index + COMPARE_CHUNK_CHARS) === b.slice(index, index + COMPARE_CHUNK_CHARS)
  )
    index += COMPARE_CHUNK_CHARS;
  while (a.charCodeAt(index) === b.charCodeAt(index)) index += 1;
  return (a.codePointAt(index) ?? -1) - (b.codePointAt(index) ?? -1);
}

/** Every version of every key. Writes belong to the next revision until they are committed or rolled back. */
export class VersionedKeys {
  readonly #versions = new Map<string, Version[]>();
  /** All keys that ever existed, in order. */
  readonly #names: string[] = [];
  /** The changes of revision n are at array index n - 1. */
  readonly #revisions: (readonly KeyChange[])[] = [];
  readonly #uncommitted = new Set<string>();

  get rev(): number {
    return this.#revisions.length;
  }

  /** The number of keys that exist or have existed. */
  get everWritten(): number {
    return this.#names.length;
  }

  get hasUncommitted(): boolean {
    return this.#uncommitted.size > 0;
  }

  /** A key at a revision. By default this includes uncommitted writes. */
  get(key: string, rev = this.rev + 1): KeyState {
    return this.#versions.get(key)?.findLast(version => version.rev <= rev)?.state ?? ABSENT;
  }

  /** The selected keys that exist at a revision, in order. */
  select({ key, to, prefix = '' }: Selector, rev = this.rev + 1): KeyEntry[] {
    const isSelected = (name: string): boolean => {
      if (key === undefined) return startsWithBytes(name, prefix);
      return to === undefined ? name === key : to === '' || compareStrings(name, to) < 0;
    };
    const entries: KeyEntry[] = [];
    for (let index = this.#indexOf(key ?? prefix); ; index += 1) {
      const name = this.#names[index];
      if (name === undefined || !isSelected(name)) return entries;
      const state = this.get(name, rev);
      if (state.value !== null) entries.push({ key: name, ...state });
    }
  }

  /** Counts the keys whose latest version this user wrote, and the bytes of their names and values. */
  usageOf(user: number): { readonly keys: number; readonly bytes: number } {
    const usage = { keys: 0, bytes: 0 };
    for (const [key, versions] of this.#versions) {
      const latest = versions.at(-1);
      if (latest?.owner !== user) continue;
      usage.keys += 1;
      usage.bytes += bytesOfKey(key).length + Buffer.byteLength(latest.state.value ?? '');
    }
    return usage;
  }

  /** The id of the user who wrote the version that a key had at a revision. */
  ownerOf(key: string, rev: number): number | undefined {
    return this.#versions.get(key)?.findLast(version => version.rev <= rev)?.owner;
  }

  /** What `commit` would record. */
  get uncommittedChanges(): KeyChange[] {
    const keys = [...this.#uncommitted].sort(compareStrings);
    return keys.map(key => ({ key, after: this.get(key), before: this.get(key, this.rev) }));
  }

  changesOf(rev: number): readonly KeyChange[] {
    return this.#revisions[rev - 1] ?? [];
  }

  put(key: string, value: string, lease: LeaseId | undefined, owner: number | undefined): KeyState {
    const { create, version } = this.get(key);
    const mod = this.rev + 1;
    const state = { value, create: create || mod, mod, version: version + 1 };
    this.#write(key, lease === undefined ? state : { ...state, lease }, owner);
    return state;
  }

  remove(key: string): void {
    this.#write(key, ABSENT, undefined);
  }

  commit(): void {
    this.#revisions.push(this.uncommittedChanges);
    this.#uncommitted.clear();
  }

  rollback(): void {
    for (const key of this.#uncommitted) this.#versions.get(key)?.pop();
    this.#uncommitted.clear();
  }

  #write(key: string, state: KeyState, owner: number | undefined): void {
    let versions = this.#versions.get(key);
    if (versions === undefined) {
      versions = [];
      this.#versions.set(key, versions);
      this.#names.splice(this.#indexOf(key), 0, key);
    }
    if (this.#uncommitted.has(key)) versions.pop();
    versions.push({ rev: this.rev + 1, state, owner });
    this.#uncommitted.add(key);
  }

  /** The index of the first name that is not before `key`. */
  #indexOf(key: string): number {
    let [low, high] = [0, this.#names.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (compareStrings(this.#names[middle] ?? '', key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
