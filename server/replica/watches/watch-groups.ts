import type { KeyEvent, Revision } from '../../state/history.ts';
import type { Work } from '../../state/work.ts';
import { stemOf, WatchGroup, type WatchSelection } from './watcher.ts';

const KEY_CHARACTERS_PER_STEP = 16_384;

/**
 * An event's groups are looked up by the hash of each prefix of its key, so its cost grows with the key's length, not
 * with the number of watches. Otherwise one client with many watches could block a node.
 */
export class WatchGroups {
  /** The group of the watches on leader and membership changes. No key matches it. */
  readonly cluster = new WatchGroup({ op: 'watch', cluster: true });
  readonly #byHash = new Map<number, WatchGroup[]>();

  getOrCreate(selection: WatchSelection): WatchGroup {
    if (selection.cluster) return this.cluster;
    const hash = hashOf(stemOf(selection));
    const existing = this.#byHash.get(hash)?.find(group => isSameSelection(group.selection, selection));
    if (existing !== undefined) return existing;
    const group = new WatchGroup(selection);
    addTo(this.#byHash, hash, group);
    return group;
  }

  /** Removes a group if it is empty. */
  release(group: WatchGroup): void {
    if (group.watchers.size > 0) return;
    const hash = hashOf(group.stem);
    const others = this.#byHash.get(hash)?.filter(other => other !== group) ?? [];
    if (others.length > 0) this.#byHash.set(hash, others);
    else this.#byHash.delete(hash);
  }

  /** Finds the groups that match a revision. The events of each are collected only when the caller gets to it. */
  *matchRevision(revision: Revision): Work<Iterable<readonly [WatchGroup, Revision]>> {
    if (this.#byHash.size === 0) return [];
    const runsByGroup = new Map<WatchGroup, Run[]>();
    let characters = 0;
    for (let index = 0; index < revision.length; index += 1) {
      const { key } = revision[index] as KeyEvent;
      let hash = FNV_OFFSET_BASIS;
      for (let length = 0; length <= key.length; length += 1) {
        if (length > 0) hash = nextHash(hash, key.charCodeAt(length - 1));
        const groups = this.#byHash.get(hash);
        if (groups === undefined) continue;
        // Compare the actual keys, since hashes can collide.
        for (const group of groups)
          if (group.stem.length === length && group.includes(key)) addToRuns(runsByGroup, group, index);
      }
      characters += key.length + 1;
      if (characters < KEY_CHARACTERS_PER_STEP) continue;
      characters = 0;
      yield;
    }
    return eventsOfRuns(runsByGroup, revision);
  }
}

/**
 * Consecutive events of a revision. A removal lists its keys in order, so a group has one run of them, whereas a list
 * of a million events for each of many nested prefixes could exhaust the heap.
 */
interface Run {
  readonly start: number;
  end: number;
}

function addToRuns(runsByGroup: Map<WatchGroup, Run[]>, group: WatchGroup, index: number): void {
  const last = runsByGroup.get(group)?.at(-1);
  if (last?.end === index) last.end += 1;
  else addTo(runsByGroup, group, { start: index, end: index + 1 });
}

function* eventsOfRuns(
  runsByGroup: ReadonlyMap<WatchGroup, readonly Run[]>,
  revision: Revision,
): Generator<readonly [WatchGroup, Revision]> {
  for (const [group, runs] of runsByGroup) {
    const isWhole = runs[0]?.start === 0 && runs[0].end === revision.length;
    yield [group, isWhole ? revision : runs.flatMap(({ start, end }) => revision.slice(start, end))];
  }
}

function addTo<Key, Item>(lists: Map<Key, Item[]>, key: Key, item: Item): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [item]);
  else list.push(item);
}

function isSameSelection(a: WatchSelection, b: WatchSelection): boolean {
  return a.key === b.key && a.prefix === b.prefix && !a.prev === !b.prev && !a.who === !b.who;
}

// FNV-1a is incremental, so one pass over a key yields the hashes of all its prefixes.
const FNV_OFFSET_BASIS = 0x811c9dc5 | 0;

function nextHash(hash: number, character: number): number {
  return Math.imul(hash ^ character, 0x01000193);
}

function hashOf(text: string): number {
  let hash = FNV_OFFSET_BASIS;
  for (let index = 0; index < text.length; index += 1) hash = nextHash(hash, text.charCodeAt(index));
  return hash;
}
