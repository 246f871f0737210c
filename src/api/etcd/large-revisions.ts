/* A watch response with many events or long values is encoded and written in chunks, each of which fits in a fragment. */
import type { NotifiedRevision } from '../../ports/requests.ts';
import type { Work } from '../../state/store.ts';
import { type EncodedRevision, encodeOnce } from '../encoded-revisions.ts';
import type { StreamCall } from './call.ts';
import type { WatchRequest, WatchResponse } from './schema.ts';
import { type EventFilter, type NodeEvent, splitIntoFragments, toEtcdEvent } from './watch-events.ts';

/** A larger revision is not kept in encoded form, since a few copies would exceed the account of unread replies. */
const MAX_BUFFERED_CHARACTERS = 16_777_216;
const EMPTY_CHUNK = Buffer.alloc(0);

type WatchCall = StreamCall<WatchRequest, WatchResponse>;

/** How a watch has requested its events. */
interface EventOptions {
  readonly filter: EventFilter | undefined;
  readonly wantsFragments: boolean;
}

/** A revision that is too large to keep is encoded only to measure it, because a gRPC message starts with its size. */
export function encodeRevision(
  call: WatchCall,
  revision: NotifiedRevision,
  { filter }: EventOptions,
): Work<EncodedRevision> {
  const encoding = filter === undefined ? call.encoding : undefined;
  const keep = revision.characters > MAX_BUFFERED_CHARACTERS ? 'size' : 'chunks';
  return encodeOnce(revision, encoding, encodeChunks(call, revision, filter), keep);
}

/** Writes a revision as one message, or in fragments if the client wants that. Each step writes one chunk. */
export function* writeRevision(
  call: WatchCall,
  message: WatchResponse,
  { revision, bytes, chunks: keptChunks }: EncodedRevision,
  { filter, wantsFragments }: EventOptions,
): Work<void> {
  const chunks = keptChunks ?? encodeChunks(call, revision, filter);
  if (!wantsFragments) {
    yield* call.sendWithItems(message, 'events', chunks, bytes);
    return;
  }
  let remainingBytes = bytes;
  for (const chunk of chunks) {
    remainingBytes -= chunk.length;
    if (chunk.length === 0) yield;
    else
      yield* call.sendWithItems(
        { ...message, fragment: remainingBytes > 0 },
        'events',
        [chunk],
        chunk.length,
      );
  }
}

/** Yields an empty chunk for events that the filter rejects, so that every step is short. */
function* encodeChunks(
  call: WatchCall,
  revision: NotifiedRevision,
  filter: EventFilter | undefined,
): Generator<Buffer> {
  for (const fields of revision.chunks()) {
    const events = (fields.events as readonly NodeEvent[]).map(event => toEtcdEvent(event, revision.rev));
    const fragments = splitIntoFragments(filter?.(events) ?? events);
    if (fragments.length === 0) yield EMPTY_CHUNK;
    for (const fragment of fragments) yield call.encodeItems('events', fragment);
  }
}
