import { fieldsOfAttribution, fieldsOfEvent } from '../state/change-list.ts';
import type { Attribution, KeyEvent } from '../state/history.ts';
import type { Work } from '../state/store.ts';
import { Notification } from '../ports/requests.ts';

/** Events that are serialised in one step. */
const SERIALISED = 64;
/** The cache begins a new generation when the current one has this many events. */
const KEPT = 8_192;
/** The same limit for the characters of the events. */
const KEPT_CHARACTERS = 8_388_608;
/**
 * Events are cached only if their revision has at most this many. A larger revision would push out all other events.
 */
const FEW = 1_024;
/** Events in a chunk of a large revision, which a protocol encodes in one step. */
const EVENTS_PER_CHUNK = 1_024;
/** Characters of a part of a long text. */
const PART = 65_536;
/**
 * The most characters that the events of one revision may take. More could fill the memory of this node and its
 * clients.
 */
export const MOST_TOLD = 67_108_864;

/** Events as JSON, with and without the previous value. */
type Texts = Readonly<Record<'with' | 'without', Map<KeyEvent, string>>>;

/** Serialises the events of watches. With its cache, each event is serialised once for all watchers. */
export class EventTexts {
  /**
   * The cache has two generations, and the older one is dropped as a whole. Deleting the oldest items of a `Map` one by
   * one is slow.
   */
  #latest = noTexts();
  #before = noTexts();
  #count = 0;
  #characters = 0;

  /**
   * The notification with these events of a revision; undefined if it would be too large. `attribution` is set if the
   * notification should include it.
   */
  *notificationOf(
    rev: number,
    events: readonly KeyEvent[],
    withPrev: boolean,
    attribution?: Attribution,
  ): Work<Notification | undefined> {
    const parts: string[] = [];
    const head = { rev, ...(attribution && fieldsOfAttribution(attribution)) };
    let part = attribution === undefined ? `"rev":${rev}` : JSON.stringify(head).slice(1, -1);
    part += ',"events":[';
    let size = 0;
    for (let at = 0; at < events.length; at += 1) {
      const event = events[at] as KeyEvent;
      if (at > 0) part += ',';
      part +=
        events.length > FEW ? JSON.stringify(fieldsOfEvent(event, withPrev)) : this.#textOf(event, withPrev);
      if (part.length >= PART) {
        size += part.length;
        if (size > MOST_TOLD) return undefined;
        parts.push(part);
        part = '';
        yield;
      } else if (at % SERIALISED === SERIALISED - 1) yield;
    }
    parts.push(`${part}]`);
    const fieldsOf = (some: readonly KeyEvent[]) => ({
      ...head,
      events: some.map(event => fieldsOfEvent(event, withPrev)),
    });
    const chunks = () => chunksOf(events, fieldsOf);
    return new Notification(() => fieldsOf(events), parts, { rev, events: events.length, chunks });
  }

  #textOf(event: KeyEvent, withPrev: boolean): string {
    const kind = withPrev ? 'with' : 'without';
    let text = this.#latest[kind].get(event);
    if (text !== undefined) return text;
    text = this.#before[kind].get(event) ?? JSON.stringify(fieldsOfEvent(event, withPrev));
    if (this.#count >= KEPT || this.#characters >= KEPT_CHARACTERS) {
      this.#before = this.#latest;
      this.#latest = noTexts();
      this.#count = 0;
      this.#characters = 0;
    }
    this.#latest[kind].set(event, text);
    this.#count += 1;
    this.#characters += text.length;
    return text;
  }
}

function* chunksOf<Chunk>(
  events: readonly KeyEvent[],
  convert: (some: readonly KeyEvent[]) => Chunk,
): Generator<Chunk> {
  for (let at = 0; at < events.length; at += EVENTS_PER_CHUNK)
    yield convert(events.slice(at, at + EVENTS_PER_CHUNK));
}

function noTexts(): Texts {
  return { with: new Map(), without: new Map() };
}
