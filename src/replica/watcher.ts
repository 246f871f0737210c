import type { Client, Notification } from '../ports/requests.ts';
import { EVENT_CHARACTERS, type KeyEvent, type Revision } from '../state/history.ts';
import type { Work } from '../state/store.ts';
import { hasPrefix, stemOfPrefix } from '../wire/binary-key.ts';

/** A stalled watcher is closed once this many characters of events wait for it. */
export const MAX_BACKLOG_CHARACTERS = 8_388_608;

/** How much these events add to a watcher's backlog. Capped, so that one revision alone never exceeds the limit. */
export function charactersOf(events: readonly KeyEvent[], withPrev: boolean): number {
  let characters = 0;
  for (const { key, entry, prev } of events) {
    characters += EVENT_CHARACTERS + key.length + (entry?.value.length ?? 0);
    if (withPrev) characters += prev?.value.length ?? 0;
    if (characters >= MAX_BACKLOG_CHARACTERS / 2) return MAX_BACKLOG_CHARACTERS / 2;
  }
  return characters;
}

/**
 * A revision's notification for one group, serialised incrementally. Lagging watchers share long notifications,
 * because after a node failure many of them may reconnect at once and each copy takes memory.
 */
export class SharedNotification {
  readonly rev: number;
  readonly #work: Work<Notification | undefined>;
  #isDone = false;
  /** Set once `advance` has returned true, unless no event matches. */
  result: Notification | undefined;
  lastUsedAt = 0;

  constructor(rev: number, work: Work<Notification | undefined>) {
    this.rev = rev;
    this.#work = work;
  }

  /** Runs the next step. Returns true once the result is complete. */
  advance(): boolean {
    if (this.#isDone) return true;
    const { done, value } = this.#work.next();
    if (done !== true) return false;
    this.#isDone = true;
    this.result = value;
    return true;
  }
}

/** A watch on a key or prefix. */
export class Watcher {
  readonly client: Client;
  /** Unique per client. */
  readonly id: number;
  /** The login of the client that started it. */
  readonly login: number | undefined;
  readonly group: WatchGroup;
  nextRev: number;
  /** A lagging watcher reads the history on its own, at its client's pace, until it has caught up. */
  isBehind = true;
  /** The watcher started at a past revision and has not caught up yet, which does not count as being slow. */
  isReplaying = true;
  /** The watcher was acknowledged early, and gets no events until a read barrier has confirmed its permission. */
  isUnconfirmed = false;
  /** The notification for `nextRev`, while it is being serialised or encoded. */
  notification: SharedNotification | undefined;
  /** The size of the events that have accumulated since this lagging watcher's last delivery. */
  backlogCharacters = 0;
  behindSince = 0;
  notifiedAt: number;
  /** For a watch from a past revision: the store's revision when it was opened. The replay ends there. */
  replayEndRev = 0;
  lastNotifiedRev = 0;

  constructor(
    client: Client,
    id: number,
    login: number | undefined,
    group: WatchGroup,
    nextRev: number,
    now: number,
  ) {
    this.client = client;
    this.id = id;
    this.login = login;
    this.group = group;
    this.nextRev = nextRev;
    this.notifiedAt = now;
  }

  /** Counts a revision that was dispatched without this watcher. */
  addToBacklog(rev: number, characters: number): void {
    if (this.nextRev <= rev && !this.isReplaying) this.backlogCharacters += characters;
  }

  notify(notification: Notification, now: number): void {
    this.notifiedAt = now;
    this.client.push(notification, this.id);
  }
}

/** A watch on the leader and the members. */
export interface ClusterWatcher {
  readonly client: Client;
  readonly id: number;
  readonly login: number | undefined;
  notifiedAt: number;
}

const EVENTS_PER_STEP = 1_024;

/** What a watch selects: one key or a prefix, and the optional fields of its events. */
export interface WatchSelection {
  readonly key: string | undefined;
  readonly prefix: string;
  /** Whether events include the key's previous value (etcd's `prev_kv`). */
  readonly prev: boolean;
  /** Whether notifications include each revision's timestamp and author. */
  readonly who?: boolean;
}

/** The watchers that have the same selection, and so can share notifications. */
export class WatchGroup {
  readonly selection: WatchSelection;
  readonly watchers = new Set<Watcher>();

  constructor(selection: WatchSelection) {
    this.selection = selection;
  }

  includes(key: string): boolean {
    return isSelected(this.selection, key);
  }

  /** Returns the events of a revision that match the group's selection. */
  *select(revision: Revision): Work<readonly KeyEvent[]> {
    const events: KeyEvent[] = [];
    for (let index = 0; index < revision.length; index += 1) {
      const event = revision[index] as KeyEvent;
      if (this.includes(event.key)) events.push(event);
      if (index % EVENTS_PER_STEP === EVENTS_PER_STEP - 1) yield;
    }
    return events;
  }
}

const KEY_CHARACTERS_PER_STEP = 16_384;

/**
 * An event's groups are looked up by the hash of each prefix of its key, so its cost grows with the key's length, not
 * with the number of watches. Otherwise one client with many watches could block a node.
 */
export class WatchGroups {
  readonly #byName = new Map<string, WatchGroup>();
  readonly #byHash = new Map<number, WatchGroup[]>();

  getOrCreate(selection: WatchSelection): WatchGroup {
    const name = groupNameOf(selection);
    let group = this.#byName.get(name);
    if (group === undefined) {
      group = new WatchGroup(selection);
      this.#byName.set(name, group);
      const hash = hashOf(selection);
      const bucket = this.#byHash.get(hash);
      if (bucket === undefined) this.#byHash.set(hash, [group]);
      else bucket.push(group);
    }
    return group;
  }

  /** Removes a group if it is empty. */
  release(group: WatchGroup): void {
    const { selection } = group;
    if (group.watchers.size > 0 || !this.#byName.delete(groupNameOf(selection))) return;
    const hash = hashOf(selection);
    const groups = this.#byHash.get(hash) ?? [];
    if (groups.length > 1) groups.splice(groups.indexOf(group), 1);
    else this.#byHash.delete(hash);
  }

  /** Maps each group that matches a revision to its matching events. */
  *matchRevision(revision: Revision): Work<Map<WatchGroup, KeyEvent[]>> {
    const eventsByGroup = new Map<WatchGroup, KeyEvent[]>();
    if (this.#byName.size === 0) return eventsByGroup;
    let characters = 0;
    for (const event of revision) {
      const { key } = event;
      let hash = FNV_OFFSET_BASIS;
      for (let length = 0; length <= key.length; length += 1) {
        if (length > 0) hash = nextHash(hash, key.charCodeAt(length - 1));
        const groups = this.#byHash.get(hash);
        if (groups === undefined) continue;
        // Compare the actual keys, since hashes can collide.
        for (const group of groups) {
          const { selection } = group;
          if (stemOf(selection).length === length && isSelected(selection, key))
            addEvent(eventsByGroup, group, event);
        }
      }
      characters += key.length + 1;
      if (characters < KEY_CHARACTERS_PER_STEP) continue;
      characters = 0;
      yield;
    }
    return eventsByGroup;
  }
}

function isSelected({ key: exactKey, prefix }: WatchSelection, key: string): boolean {
  return exactKey === undefined ? hasPrefix(key, prefix) : key === exactKey;
}

function keyOrPrefixOf({ key, prefix }: WatchSelection): string {
  return key ?? prefix;
}

/** The string with which every selected key starts. */
function stemOf({ key, prefix }: WatchSelection): string {
  return key ?? stemOfPrefix(prefix);
}

function addEvent(eventsByGroup: Map<WatchGroup, KeyEvent[]>, group: WatchGroup, event: KeyEvent): void {
  const events = eventsByGroup.get(group);
  if (events === undefined) eventsByGroup.set(group, [event]);
  else events.push(event);
}

function groupNameOf(selection: WatchSelection): string {
  const kind = selection.key === undefined ? 'prefix' : 'key';
  return `${kind} ${selection.prev} ${selection.who === true} ${keyOrPrefixOf(selection)}`;
}

// FNV-1a is incremental, so one pass over a key yields the hashes of all its prefixes.
const FNV_OFFSET_BASIS = 0x811c9dc5 | 0;

function nextHash(hash: number, character: number): number {
  return Math.imul(hash ^ character, 0x01000193);
}

function hashOf(selection: WatchSelection): number {
  const text = stemOf(selection);
  let hash = FNV_OFFSET_BASIS;
  for (let index = 0; index < text.length; index += 1) hash = nextHash(hash, text.charCodeAt(index));
  return hash;
}
