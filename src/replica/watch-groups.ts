import type { KeyEvent, Revision } from '../state/history.ts';
import type { Work } from '../state/store.ts';
import { hasPrefix, stemOfPrefix } from '../wire/binary-key.ts';
import type { RequestOf } from '../wire/ops.ts';
import type { Watcher } from './watcher.ts';

const EVENTS_PER_STEP = 1_024;
const KEY_CHARACTERS_PER_STEP = 16_384;

/** What a watch selects: a key, a prefix or the cluster, and the optional fields of its events. */
export type WatchSelection = Pick<RequestOf<'watch'>, 'op' | 'key' | 'prefix' | 'cluster' | 'prev' | 'who'>;

/** The watchers that have the same selection, and so can share notifications. */
export class WatchGroup {
  readonly selection: WatchSelection;
  /** The string with which every selected key starts. */
  readonly stem: string;
  readonly includes: (key: string) => boolean;
  readonly watchers = new Set<Watcher>();
  /** The running total of the events that were dispatched to this group. */
  matchedBytes = 0;

  constructor(selection: WatchSelection) {
    const { key, prefix } = selection;
    this.selection = selection;
    this.stem = stemOf(selection);
    this.includes = prefix === undefined ? other => other === key : other => hasPrefix(other, prefix);
  }

  /** Returns the events of a revision that match the group's selection. */
  *select(revision: Revision): Work<Revision> {
    const events: KeyEvent[] = [];
    for (let index = 0; index < revision.length; index += 1) {
      const event = revision[index] as KeyEvent;
      if (this.includes(event.key)) events.push(event);
      if (index % EVENTS_PER_STEP === EVENTS_PER_STEP - 1) yield;
    }
    return events;
  }
}

/**
 * An event's groups are looked up by the hash of each prefix of its key, so its cost grows with the key's length, not
 * with the number of watches. Otherwise one client with many watches could block a node.
 */
export class WatchGroups {
  /** The watchers of the leader and the members. No key matches their group. */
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

  /** Maps each group that matches a revision to its matching events. */
  *matchRevision(revision: Revision): Work<Map<WatchGroup, KeyEvent[]>> {
    const eventsByGroup = new Map<WatchGroup, KeyEvent[]>();
    if (this.#byHash.size === 0) return eventsByGroup;
    let characters = 0;
    for (const event of revision) {
      const { key } = event;
      let hash = FNV_OFFSET_BASIS;
      for (let length = 0; length <= key.length; length += 1) {
        if (length > 0) hash = nextHash(hash, key.charCodeAt(length - 1));
        const groups = this.#byHash.get(hash);
        if (groups === undefined) continue;
        // Compare the actual keys, since hashes can collide.
        for (const group of groups)
          if (group.stem.length === length && group.includes(key)) addTo(eventsByGroup, group, event);
      }
      characters += key.length + 1;
      if (characters < KEY_CHARACTERS_PER_STEP) continue;
      characters = 0;
      yield;
    }
    return eventsByGroup;
  }
}

function addTo<Key, Item>(lists: Map<Key, Item[]>, key: Key, item: Item): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [item]);
  else list.push(item);
}

function stemOf({ key, prefix = '' }: WatchSelection): string {
  return key ?? stemOfPrefix(prefix);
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
