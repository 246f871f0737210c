import type { Client, Entry, WatchEvent } from '../../client/client.ts';

/** Where mirrors keep their positions and elections. These keys are never copied. */
export const MIRRORS_PREFIX = '/mirrors/';

function toStatePrefix(prefix: string): string {
  return `${MIRRORS_PREFIX}${prefix.replace(/^\/+/, '')}`.replace(/\/*$/, '/');
}

/** The keys that a mirror copies, and their names in the other cluster. */
export class PrefixMapping {
  readonly from: string;
  readonly to: string;

  constructor(from: string, to: string) {
    this.from = from;
    this.to = to;
  }

  /** The prefix of the mirror's own state in the target cluster. */
  get statePrefix(): string {
    return toStatePrefix(this.to);
  }

  /** Whether another copy contains this one or is contained in it. */
  overlaps(otherStatePrefix: string): boolean {
    return otherStatePrefix.startsWith(this.statePrefix) || this.statePrefix.startsWith(otherStatePrefix);
  }

  /** The `statePrefix` of each larger copy that could contain this one. */
  get enclosingStatePrefixes(): readonly string[] {
    const { statePrefix } = this;
    const ancestors = [...statePrefix.matchAll(/\//g)].map(({ index }) => statePrefix.slice(0, index + 1));
    return ancestors.filter(ancestor => ancestor.startsWith(MIRRORS_PREFIX) && ancestor !== statePrefix);
  }

  /** Whether an overlapping copy, of the prefix `from`, gives the same names to the same keys. */
  agreesWith(otherStatePrefix: string, from: string): boolean {
    const [ownSource, otherSource] = [toStatePrefix(this.from), toStatePrefix(from)];
    return otherStatePrefix.startsWith(this.statePrefix)
      ? otherSource === ownSource + otherStatePrefix.slice(this.statePrefix.length)
      : ownSource === otherSource + this.statePrefix.slice(otherStatePrefix.length);
  }

  /** The name of a key in the other cluster. Undefined if it is not copied. */
  targetKeyOf(key: string): string | undefined {
    const targetKey = this.to + key.slice(this.from.length);
    return key.startsWith(MIRRORS_PREFIX) || targetKey.startsWith(MIRRORS_PREFIX) ? undefined : targetKey;
  }

  /**
   * The value that the copy of a key must have, after an event or as it is now. Undefined if there must be none: a key
   * with a lease is left out, since nothing would remove its copy while the mirror is away.
   */
  valueOf(entry: Partial<Entry> | WatchEvent): string | undefined {
    const { value, lease } = entry as Partial<Entry>;
    return lease === undefined ? (value ?? undefined) : undefined;
  }

  /** All keys that the copy must have, with their values, and the number of keys that are left out because of a lease. */
  wanted(entries: readonly Entry[]): { readonly wanted: Map<string, string>; readonly leased: number } {
    const wanted = new Map<string, string>();
    let leased = 0;
    for (const entry of entries) {
      const [targetKey, value] = [this.targetKeyOf(entry.key), this.valueOf(entry)];
      if (targetKey === undefined) continue;
      if (value === undefined) leased += 1;
      else wanted.set(targetKey, value);
    }
    return { wanted, leased };
  }

  /** The keys that the copy has. Those with a lease belong to programs that use the other cluster. */
  async *listTargetEntries(target: Client): AsyncGenerator<Entry> {
    for await (const entry of target.list(this.to, { values: true }))
      if (!entry.key.startsWith(MIRRORS_PREFIX)) yield entry;
  }
}
