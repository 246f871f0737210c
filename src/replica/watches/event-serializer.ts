import { stringBytes } from '../../memory/sizes.ts';
import { Notification } from '../../ports/requests.ts';
import { fieldsOfAttribution, fieldsOfEvent } from '../../state/change-list.ts';
import type { Attribution, KeyEvent, Revision } from '../../state/history.ts';
import type { Work } from '../../state/work.ts';
import { MAX_NOTIFICATION_CHARACTERS } from '../../wire/limits.ts';

const EVENTS_PER_STEP = 64;
/** The cache is emptied as a whole when it reaches this size. Deleting the oldest items of a `Map` is slow. */
const MAX_CACHED_BYTES = 8_388_608;
/** Each cached event counts at least this much, so that small ones are evicted before reaching V8's old generation. */
const MIN_CACHED_EVENT_BYTES = 1_024;
/** A revision above either of these sizes is large: encoding it at once would block the node. */
const MAX_EVENTS_PER_ITERATION = 20_000;
const MAX_BYTES_PER_ITERATION = 8_388_608;
/** A chunk of a large revision, which a protocol encodes in one step, ends at either of these sizes. */
const EVENTS_PER_CHUNK = 1_024;
const CHUNK_BYTES = 1_048_576;
/** Long notifications are split into strings of about this length. */
const PART_CHARACTERS = 65_536;

/** The size of the strings that a watch receives of an event. */
export function bytesOfEvent({ key, entry, prev }: KeyEvent, withPrev: boolean): number {
  const prevBytes = withPrev && prev !== undefined ? stringBytes(prev.value) : 0;
  return stringBytes(key) + (entry === undefined ? 0 : stringBytes(entry.value)) + prevBytes;
}

export function bytesOfEvents(events: Revision, withPrev: boolean): number {
  return events.reduce((sum, event) => sum + bytesOfEvent(event, withPrev), 0);
}

/** Serialises the events of watches. With its cache, each event is serialised once for all watch groups. */
export class EventSerializer {
  /** Events as JSON, with and without the previous value. */
  readonly #cache = { with: new Map<KeyEvent, string>(), without: new Map<KeyEvent, string>() };
  #cachedBytes = 0;

  /** The notification with these events of a revision. `attribution` is set if the notification should include it. */
  *notificationOf(
    rev: number,
    events: Revision,
    withPrev: boolean,
    attribution?: Attribution,
  ): Work<Notification> {
    const header = { rev, ...(attribution && fieldsOfAttribution(attribution)) };
    const fieldsOf = (events: Revision) =>
      Object.assign({}, header, { events: events.map(event => fieldsOfEvent(event, withPrev)) });
    function* chunks() {
      for (const chunk of splitIntoChunks(events, withPrev)) yield fieldsOf(chunk);
    }
    const bytes = bytesOfEvents(events, withPrev);
    const isLarge = events.length > MAX_EVENTS_PER_ITERATION || bytes > MAX_BYTES_PER_ITERATION;
    const toNotification = (parts: readonly string[], characters: number) =>
      new Notification(() => fieldsOf(events), parts, { rev, isLarge, bytes, characters, chunks });

    const parts: string[] = [];
    let part = attribution === undefined ? `"rev":${rev}` : JSON.stringify(header).slice(1, -1);
    part += ',"events":[';
    let size = 0;
    // Do not cache a revision with many events, since it would evict everything else.
    const isCacheable = events.length <= EVENTS_PER_CHUNK;
    for (let index = 0; index < events.length; index += 1) {
      const event = events[index] as KeyEvent;
      if (index > 0) part += ',';
      part += isCacheable ? this.#serialize(event, withPrev) : JSON.stringify(fieldsOfEvent(event, withPrev));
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

  #serialize(event: KeyEvent, withPrev: boolean): string {
    const cache = withPrev ? this.#cache.with : this.#cache.without;
    let json = cache.get(event);
    if (json !== undefined) return json;
    if (this.#cachedBytes >= MAX_CACHED_BYTES) {
      for (const each of Object.values(this.#cache)) each.clear();
      this.#cachedBytes = 0;
    }
    json = JSON.stringify(fieldsOfEvent(event, withPrev));
    cache.set(event, json);
    this.#cachedBytes += Math.max(stringBytes(json), MIN_CACHED_EVENT_BYTES);
    return json;
  }
}

function* splitIntoChunks(events: Revision, withPrev: boolean): Generator<Revision> {
  for (let start = 0, end = 0; start < events.length; start = end) {
    const maxEnd = Math.min(start + EVENTS_PER_CHUNK, events.length);
    for (let bytes = 0; end < maxEnd && bytes < CHUNK_BYTES; end += 1)
      bytes += bytesOfEvent(events[end] as KeyEvent, withPrev);
    yield events.slice(start, end);
  }
}
