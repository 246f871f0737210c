/* Converts the events of a revision to etcd's form, filters them, and splits them into fragments. */
import { hasOutlineName } from '../../../config/document/listing.ts';
import { type Entry, keyValueOf } from './entries.ts';
import type { KeyEvent } from './key-events.ts';
import type { Writable } from './key-ops.ts';
import { EVENT, type Event, FILTER } from './schema.ts';

/** For clients that set `fragment`, the events of a revision are split into messages of at most this size. */
const FRAGMENT_BYTES = 1_572_864;
const EVENT_OVERHEAD_BYTES = 64;

/** An event, with the key's previous state if the client requested it. */
type NodeEvent = KeyEvent & { readonly prev?: Omit<Entry, 'key'> | null };

/** Drops the events and fields that a watch must not receive. */
export type EventFilter = (events: readonly Event[]) => readonly Event[];

/**
 * `filters` are the event types that the client excludes, and `includes` selects the keys. Events at `compactionRev` lose
 * their `prevKv`: etcd has discarded those values, and Kubernetes' tests rely on that. Undefined if nothing is filtered.
 */
export function createEventFilter(
  filters: readonly number[],
  includes: ((key: string) => boolean) | undefined,
  compactionRev: number | undefined,
): EventFilter | undefined {
  if (filters.length === 0 && includes === undefined && compactionRev === undefined) return undefined;
  const isFilteredOut = (type: number) =>
    filters.includes(type === EVENT.PUT ? FILTER.NOPUT : FILTER.NODELETE);
  const isWanted = ({ type = EVENT.PUT, kv }: Event) =>
    !isFilteredOut(type) && (includes?.(kv.key as string) ?? true);
  if (compactionRev === undefined) return events => events.filter(isWanted);
  const withoutPrevKv = ({ prevKv: _, ...event }: Event): Event => event;
  return events =>
    events
      .filter(isWanted)
      .map(event => (event.kv.modRevision === compactionRev ? withoutPrevKv(event) : event));
}

/** Converts the events of a notification, or of one of its chunks. */
export function toEtcdEvents(
  { rev, events }: Readonly<Record<string, unknown>>,
  hidesOutlines: boolean,
): Event[] {
  const shown = (events as readonly NodeEvent[]).filter(({ key }) => !(hidesOutlines && hasOutlineName(key)));
  return shown.map(event => {
    const { type, key, prev } = event;
    const etcdEvent: Writable<Event> =
      type === 'set'
        ? { kv: keyValueOf(event) }
        : { type: EVENT.DELETE, kv: { key, modRevision: Number(rev) } };
    if (prev) etcdEvent.prevKv = keyValueOf({ key, ...prev });
    return etcdEvent;
  });
}

/** Splits a revision's events into fragments that each fit in one message. A single event is never split. */
export function splitIntoFragments(events: readonly Event[]): readonly (readonly Event[])[] {
  const fragments: Event[][] = [];
  let remainingBytes = 0;
  for (const event of events) {
    const size = estimateEventBytes(event);
    if (size > remainingBytes) {
      fragments.push([]);
      remainingBytes = FRAGMENT_BYTES;
    }
    fragments.at(-1)?.push(event);
    remainingBytes -= size;
  }
  return fragments;
}

function estimateEventBytes({ kv, prevKv }: Event): number {
  const texts = [kv.key, kv.value, prevKv?.key, prevKv?.value];
  return texts.reduce((sum: number, text = '') => sum + Buffer.byteLength(text), EVENT_OVERHEAD_BYTES);
}
