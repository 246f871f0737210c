import { covers } from './accounts.ts';
import {
  bytesOfKey,
  compareStrings,
  type KeyChange,
  type KeyEntry,
  type Selector,
  startsWithBytes,
  type VersionedKeys,
} from './keys.ts';
import type { Policies } from './policies.ts';

interface KeptChange extends KeyChange {
  readonly rev: number;
  readonly message: string | undefined;
}

interface KeptKey {
  readonly changes: readonly KeptChange[];
  /** The revision of the last dropped change that counts as a loss; 0 if there is none. */
  readonly droppedRev: number;
}

/** The changes that policies keep. No simulation reaches the number of purges at which a store merges them. */
export class KeptVersions {
  /** Whether changes that involve only leased entries neither start a key's versions nor count as a loss. */
  ignoresLeased = false;
  readonly #keys: VersionedKeys;
  readonly #policies: Policies;
  #byKey = new Map<string, KeptKey>();
  /** For each prefix with `keepVersions`, the revision since which all its keys have had that setting. */
  readonly #startRevs = new Map<string, number>();
  readonly #purges: { readonly selector: Selector; readonly rev: number }[] = [];

  constructor(keys: VersionedKeys, policies: Policies) {
    this.#keys = keys;
    this.#policies = policies;
  }

  /** All kept changes, by key and then by revision. */
  all(): KeptChange[] {
    return [...this.#byKey].sort(([a], [b]) => compareStrings(a, b)).flatMap(([, { changes }]) => changes);
  }

  /** Keeps the uncommitted changes. */
  record(message: string | undefined): void {
    this.#byKey = this.#withUncommitted(message);
  }

  /** Called after a policy has changed, and before that change gets its revision. */
  onPolicyChange(prefix: string): void {
    const keeping = this.#policies.keeping(prefix);
    const startRevs = keeping.map(policy => this.#startRevs.get(policy.prefix) ?? this.#keys.rev);
    if (keeping[0]?.prefix === prefix) this.#startRevs.set(prefix, Math.min(...startRevs));
    else this.#startRevs.delete(prefix);
    for (const [key, kept] of [...this.#byKey]) this.#keep(this.#byKey, key, kept);
  }

  /** Returns the number of discarded changes. */
  purge(selector: Selector): number {
    const purged = [...this.#byKey].filter(([key]) => selects(selector, key));
    for (const [key] of purged) this.#byKey.delete(key);
    if (purged.length > 0) this.#purges.push({ selector, rev: this.#keys.rev });
    return purged.flatMap(([, { changes }]) => changes).length;
  }

  /** The oldest revision at which the kept versions determine all selected keys; infinite if they never do. */
  oldestRev(range: Selector): number {
    const startRevs = [...this.#startRevs].filter(([prefix]) => covers(prefix, range)).map(([, rev]) => rev);
    const purges = this.#purges.filter(({ selector }) => intersect(selector, range));
    const keys = [...this.#byKey].filter(([key]) => selects(range, key));
    return Math.max(
      Math.min(...startRevs),
      ...purges.map(({ rev }) => rev),
      ...keys.map(([, { droppedRev }]) => droppedRev),
    );
  }

  /** Whether an entry is still known without the history: it is the current one, or a kept change replaced it. */
  knows({ key, mod }: KeyEntry): boolean {
    const replaced = this.#byKey.get(key)?.changes.map(({ before }) => before) ?? [];
    return [this.#keys.get(key), ...replaced].some(state => state.mod === mod);
  }

  /** What a user's previous values and deleted keys add to the quota usage, including the uncommitted changes. */
  usageOf(user: number): { readonly keys: number; readonly bytes: number } {
    const usage = { keys: 0, bytes: 0 };
    for (const [key, { changes }] of this.#withUncommitted(undefined)) {
      for (const change of changes) {
        const { rev, before, after } = change;
        if (before.value === null || this.#keys.ownerOf(key, rev - 1) !== user) continue;
        usage.bytes += bytesOfKey(key).length + Buffer.byteLength(before.value);
        if (after.value === null && change === changes.at(-1)) usage.keys += 1;
      }
    }
    return usage;
  }

  #withUncommitted(message: string | undefined): Map<string, KeptKey> {
    const byKey = new Map(this.#byKey);
    for (const change of this.#keys.uncommittedChanges) {
      if (change.before.value === null && change.after.value === null) continue;
      if (!byKey.has(change.key) && this.#isIgnored(change)) continue;
      const { changes = [], droppedRev = 0 } = byKey.get(change.key) ?? {};
      const kept = { ...change, rev: this.#keys.rev + 1, message: message || undefined };
      this.#keep(byKey, change.key, { changes: [...changes, kept], droppedRev });
    }
    return byKey;
  }

  #isIgnored({ key, before, after }: KeyChange): boolean {
    if (this.#policies.keepsLeased(key)) return false;
    return (
      this.ignoresLeased && [before, after].every(({ value, lease }) => value === null || lease !== undefined)
    );
  }

  /** Stores as many changes of a key as its policy keeps. */
  #keep(byKey: Map<string, KeptKey>, key: string, { changes, droppedRev }: KeptKey): void {
    const limit = this.#policies.keeping(key)[0]?.keepVersions;
    if (limit === undefined) byKey.delete(key);
    else
      byKey.set(key, {
        changes: changes.slice(-limit),
        droppedRev: changes.slice(0, -limit).findLast(change => !this.#isIgnored(change))?.rev ?? droppedRev,
      });
  }
}

function selects({ key, to, prefix = '' }: Selector, name: string): boolean {
  if (key === undefined) return startsWithBytes(name, prefix);
  if (to === undefined) return name === key;
  return compareStrings(name, key) >= 0 && (to === '' || compareStrings(name, to) < 0);
}

/** Two intervals intersect if each starts before the other ends. A range may end before its own start. */
function intersect(a: Selector, b: Selector): boolean {
  return startsBeforeEnd(a, b) && startsBeforeEnd(b, a);
}

function startsBeforeEnd(a: Selector, b: Selector): boolean {
  const start = a.key ?? a.prefix ?? '';
  return selects(b, start) || compareStrings(start, b.to || (b.key ?? b.prefix ?? '')) < 0;
}
