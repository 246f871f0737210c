import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { MAX_NOTIFICATION_CHARACTERS } from '../../../src/wire/limits.ts';
import { collectIfNearLimit } from '../../memory/floating-garbage.ts';
import { Account } from '../../memory/ledger.ts';
import { stringBytes } from '../../memory/sizes.ts';
import { type Heap, UNLIMITED_HEAP } from '../../ports/memory.ts';
import { type JsonParts, Notification } from '../../ports/requests.ts';
import { fieldsOfAttribution, fieldsOfEvent } from '../../state/change-list.ts';
import type { Attribution, KeyEvent, Revision } from '../../state/history.ts';
import type { Work } from '../../state/work.ts';

/** Each cached event counts at least this much, so that small ones are evicted before reaching V8's old generation. */
const MIN_CACHED_EVENT_BYTES = 1_024;

/** The size of the strings that a watch receives of an event. */
export function bytesOfEvent({ key, entry, prev }: KeyEvent, withPrev: boolean): number {
  const prevBytes = withPrev && prev !== undefined ? stringBytes(prev.value) : 0;
  return stringBytes(key) + (entry === undefined ? 0 : stringBytes(entry.value)) + prevBytes;
}

export function bytesOfEvents(events: Revision, withPrev: boolean): number {
  return events.reduce((sum, event) => sum + bytesOfEvent(event, withPrev), 0);
}

/** Whether an event fills a part alone. Its JSON could take 12 times its size, so it is kept outside the heap. */
function isLongEvent({ entry, prev }: KeyEvent, withPrev: boolean): boolean {
  const prevLength = withPrev && prev !== undefined ? prev.value.length : 0;
  return (entry?.value.length ?? 0) + prevLength >= THRESHOLDS.notificationPartCharacters;
}

interface EncodedJson {
  readonly bytes: Buffer;
  readonly characters: number;
}

/** The events of a notification from `start` up to but excluding `end`. Only the last may be a long event. */
interface Part {
  readonly start: number;
  readonly end: number;
}

/**
 * Serialises the events of watches. A long notification holds no JSON, which could be larger than the heap: each of its
 * parts is serialised when a client can take it. With the caches, that usually happens once for all clients and groups.
 */
export class EventSerializer {
  readonly #account: Account;
  readonly #heap: Heap;
  /** Events as JSON, with and without the previous value. */
  readonly #events = { with: new Map<KeyEvent, string>(), without: new Map<KeyEvent, string>() };
  readonly #longEvents = {
    with: new Map<KeyEvent, EncodedJson>(),
    without: new Map<KeyEvent, EncodedJson>(),
  };
  #eventBytes = 0;
  #parts = new WeakMap<Part, string>();

  /** `account` limits the caches. */
  constructor(account = new Account(Number.POSITIVE_INFINITY), heap = UNLIMITED_HEAP) {
    this.#account = account;
    this.#heap = heap;
  }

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
    const isLarge = events.length > THRESHOLDS.largeRevisionEvents || bytes > THRESHOLDS.largeRevisionBytes;
    const toNotification = (json: string | JsonParts, characters: number) =>
      new Notification(() => fieldsOf(events), json, { rev, isLarge, bytes, characters, chunks });

    const head = `${attribution === undefined ? `"rev":${rev}` : JSON.stringify(header).slice(1, -1)},"events":[`;
    const parts: Part[] = [];
    let characters = head.length;
    let json = '';
    for (let start = 0, index = 0; index < events.length; index += 1) {
      json += this.#itemAt(events, index, withPrev);
      const isLastOfMany = index === events.length - 1 && parts.length > 0;
      const longCharacters = this.#encodeIfLong(events[index] as KeyEvent, withPrev)?.characters ?? 0;
      if (json.length + longCharacters >= THRESHOLDS.notificationPartCharacters || isLastOfMany) {
        characters += json.length + longCharacters;
        if (characters > MAX_NOTIFICATION_CHARACTERS) return toNotification([], Number.POSITIVE_INFINITY);
        const part = { start, end: index + 1 };
        parts.push(part);
        this.#cachePart(part, json);
        [start, json] = [part.end, ''];
        if (!isLastOfMany) yield;
      } else if (index % THRESHOLDS.serializedEventsPerStep === THRESHOLDS.serializedEventsPerStep - 1) yield;
    }
    if (parts.length === 0) return toNotification(`${head}${json}]`, characters + json.length);
    return toNotification({ [Symbol.iterator]: () => this.#read(head, parts, events, withPrev) }, characters);
  }

  *#read(
    head: string,
    parts: readonly Part[],
    events: Revision,
    withPrev: boolean,
  ): Generator<string | Buffer> {
    yield head;
    for (const part of parts) {
      yield this.#parts.get(part) ?? this.#serializePart(part, events, withPrev);
      const longEvent = this.#encodeIfLong(events[part.end - 1] as KeyEvent, withPrev);
      if (longEvent !== undefined) yield longEvent.bytes;
    }
    yield ']';
  }

  #serializePart(part: Part, events: Revision, withPrev: boolean): string {
    let json = '';
    for (let index = part.start; index < part.end; index += 1) json += this.#itemAt(events, index, withPrev);
    this.#cachePart(part, json);
    return json;
  }

  #cachePart(part: Part, json: string): void {
    this.#charge(stringBytes(json));
    this.#parts.set(part, json);
  }

  /** An event as an item of a JSON list, with the comma before it. A long event has only the comma. */
  #itemAt(events: Revision, index: number, withPrev: boolean): string {
    const event = events[index] as KeyEvent;
    if (isLongEvent(event, withPrev)) return index === 0 ? '' : ',';
    // Do not cache a revision with many events, since it would evict everything else.
    const isCacheable = events.length <= THRESHOLDS.revisionChunkEvents;
    const json = isCacheable
      ? this.#serializeEvent(event, withPrev)
      : JSON.stringify(fieldsOfEvent(event, withPrev));
    return index === 0 ? json : `,${json}`;
  }

  #serializeEvent(event: KeyEvent, withPrev: boolean): string {
    const cache = withPrev ? this.#events.with : this.#events.without;
    let json = cache.get(event);
    if (json !== undefined) return json;
    json = JSON.stringify(fieldsOfEvent(event, withPrev));
    this.#chargeEvent(event, stringBytes(json));
    cache.set(event, json);
    return json;
  }

  #encodeIfLong(event: KeyEvent, withPrev: boolean): EncodedJson | undefined {
    if (!isLongEvent(event, withPrev)) return undefined;
    const cache = withPrev ? this.#longEvents.with : this.#longEvents.without;
    let json = cache.get(event);
    if (json !== undefined) return json;
    const text = JSON.stringify(fieldsOfEvent(event, withPrev));
    json = { bytes: Buffer.from(text), characters: text.length };
    this.#chargeEvent(event, json.bytes.length);
    cache.set(event, json);
    return json;
  }

  #chargeEvent({ prev }: KeyEvent, jsonBytes: number): void {
    if (this.#eventBytes >= THRESHOLDS.eventCacheBytes) this.#clearEvents();
    // The event keeps its previous value alive, even if the JSON omits it.
    const bytes = Math.max(jsonBytes + (prev?.value.length ?? 0), MIN_CACHED_EVENT_BYTES);
    this.#charge(bytes);
    this.#eventBytes += bytes;
  }

  #charge(bytes: number): void {
    if (this.#account.reserve(bytes)) return;
    this.clear();
    collectIfNearLimit(this.#heap);
    this.#account.charge(bytes);
  }

  #clearEvents(): void {
    for (const cache of [...Object.values(this.#events), ...Object.values(this.#longEvents)]) cache.clear();
    this.#account.release(this.#eventBytes);
    this.#eventBytes = 0;
  }

  /** Empties the caches. */
  clear(): void {
    this.#clearEvents();
    this.#parts = new WeakMap();
    this.#account.set(0);
  }
}

function* splitIntoChunks(events: Revision, withPrev: boolean): Generator<Revision> {
  for (let start = 0, end = 0; start < events.length; start = end) {
    const maxEnd = Math.min(start + THRESHOLDS.revisionChunkEvents, events.length);
    for (let bytes = 0; end < maxEnd && bytes < THRESHOLDS.revisionChunkBytes; end += 1)
      bytes += bytesOfEvent(events[end] as KeyEvent, withPrev);
    yield events.slice(start, end);
  }
}
