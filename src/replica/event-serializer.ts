import { MAX_NOTIFICATION_CHARACTERS, Notification } from '../ports/requests.ts';
import { fieldsOfAttribution, fieldsOfEvent } from '../state/change-list.ts';
import type { Attribution, KeyEvent } from '../state/history.ts';
import type { Work } from '../state/store.ts';

const EVENTS_PER_STEP = 64;
/** The cache starts a new generation when the current one has this many events. */
const MAX_CACHED_EVENTS = 8_192;
const MAX_CACHED_CHARACTERS = 8_388_608;
/** Events of larger revisions are not cached, since they would evict everything else. */
const MAX_CACHEABLE_REVISION_EVENTS = 1_024;
/** A chunk of a large revision, which a protocol encodes in one step, ends at either of these sizes. */
const EVENTS_PER_CHUNK = 1_024;
const VALUE_CHARACTERS_PER_CHUNK = 1_048_576;
/** Long notifications are split into strings of about this length. */
const PART_CHARACTERS = 65_536;

/** Events as JSON, with and without the previous value. */
type JsonCache = Readonly<Record<'with' | 'without', Map<KeyEvent, string>>>;

/** Serialises the events of watches. With its cache, each event is serialised once for all watchers. */
export class EventSerializer {
  /**
   * The cache has two generations, and the older one is dropped as a whole. Deleting the oldest items of a `Map` one by
   * one is slow.
   */
  #currentGeneration = emptyCache();
  #previousGeneration = emptyCache();
  #count = 0;
  #characters = 0;

  /** The notification with these events of a revision. `attribution` is set if the notification should include it. */
  *notificationOf(
    rev: number,
    events: readonly KeyEvent[],
    withPrev: boolean,
    attribution?: Attribution,
  ): Work<Notification> {
    const header = { rev, ...(attribution && fieldsOfAttribution(attribution)) };
    const fieldsOf = (events: readonly KeyEvent[]) =>
      Object.assign({}, header, { events: events.map(event => fieldsOfEvent(event, withPrev)) });
    function* chunks() {
      for (const chunk of splitIntoChunks(events, withPrev)) yield fieldsOf(chunk);
    }
    const toNotification = (parts: readonly string[], characters: number) =>
      new Notification(() => fieldsOf(events), parts, { rev, events: events.length, characters, chunks });

    const parts: string[] = [];
    let part = attribution === undefined ? `"rev":${rev}` : JSON.stringify(header).slice(1, -1);
    part += ',"events":[';
    let size = 0;
    for (let index = 0; index < events.length; index += 1) {
      const event = events[index] as KeyEvent;
      if (index > 0) part += ',';
      part +=
        events.length > MAX_CACHEABLE_REVISION_EVENTS
          ? JSON.stringify(fieldsOfEvent(event, withPrev))
          : this.#serializeEvent(event, withPrev);
      if (part.length >= PART_CHARACTERS) {
        size += part.length;
        if (size > MAX_NOTIFICATION_CHARACTERS) return toNotification([], Number.POSITIVE_INFINITY);
        parts.push(part);
        part = '';
        yield;
      } else if (index % EVENTS_PER_STEP === EVENTS_PER_STEP - 1) yield;
    }
    parts.push(`${part}]`);
    return toNotification(parts, size + part.length);
  }

  #serializeEvent(event: KeyEvent, withPrev: boolean): string {
    const kind = withPrev ? 'with' : 'without';
    let json = this.#currentGeneration[kind].get(event);
    if (json !== undefined) return json;
    json = this.#previousGeneration[kind].get(event) ?? JSON.stringify(fieldsOfEvent(event, withPrev));
    if (this.#count >= MAX_CACHED_EVENTS || this.#characters >= MAX_CACHED_CHARACTERS) {
      this.#previousGeneration = this.#currentGeneration;
      this.#currentGeneration = emptyCache();
      this.#count = 0;
      this.#characters = 0;
    }
    this.#currentGeneration[kind].set(event, json);
    this.#count += 1;
    this.#characters += json.length;
    return json;
  }
}

function* splitIntoChunks(events: readonly KeyEvent[], withPrev: boolean): Generator<readonly KeyEvent[]> {
  for (let start = 0, end = 0; start < events.length; start = end) {
    const maxEnd = Math.min(start + EVENTS_PER_CHUNK, events.length);
    for (let characters = 0; end < maxEnd && characters < VALUE_CHARACTERS_PER_CHUNK; end += 1) {
      const { entry, prev } = events[end] as KeyEvent;
      characters += (entry?.value.length ?? 0) + (withPrev ? (prev?.value.length ?? 0) : 0);
    }
    yield events.slice(start, end);
  }
}

function emptyCache(): JsonCache {
  return { with: new Map(), without: new Map() };
}
