/*
 * A watch response with many events or long values is encoded and written in chunks. Each chunk is small enough to be a
 * message of its own, for clients that set etcd's `fragment` option.
 */
import type { NotifiedRevision } from '../../ports/requests.ts';
import { runToCompletion, type Work } from '../../state/work.ts';
import { encodeOnce } from '../encoded-revisions.ts';
import type { StreamCall } from './call.ts';
import type { WatchRequest, WatchResponse } from './schema.ts';
import { type EventFilter, splitIntoFragments, toEtcdEvents } from './watch-events.ts';

/**
 * A larger revision is not cached in encoded form, since a few copies would exceed the memory limit for unread replies.
 */
const MAX_BUFFERED_BYTES = 16_777_216;
const EMPTY_CHUNK = Buffer.alloc(0);

type WatchCall = StreamCall<WatchRequest, WatchResponse>;

/** How a watch has requested its events. */
interface EventOptions {
  readonly filter: EventFilter | undefined;
  readonly hidesOutlines: boolean;
  readonly wantsFragments: boolean;
}

/**
 * Encodes a revision in steps, and sends it in the last one. A revision that is too large to keep is encoded only to
 * measure it, because a gRPC message starts with its size, and again as the client reads it.
 */
export function* sendLargeRevision(
  call: WatchCall,
  message: WatchResponse,
  revision: NotifiedRevision,
  options: EventOptions,
): Work<void> {
  const { filter, hidesOutlines, wantsFragments } = options;
  const encode = () => encodeChunks(call, revision, options);
  const encoding =
    filter === undefined ? `${call.encoding}${hidesOutlines ? ' without outlines' : ''}` : undefined;
  const keep = revision.bytes > MAX_BUFFERED_BYTES ? 'size' : 'chunks';
  const { chunks, bytes } = yield* encodeOnce(revision, encoding, encode(), keep);
  if (bytes === 0) return;
  const steps = writeChunks(call, message, chunks ?? encode(), bytes, wantsFragments);
  if (chunks === undefined || call.isPacing) call.sendPaced(steps);
  else runToCompletion(steps);
}

/** Writes a revision as one message, or in fragments if the client wants that. Each step writes one chunk. */
function* writeChunks(
  call: WatchCall,
  message: WatchResponse,
  chunks: Iterable<Buffer>,
  bytes: number,
  wantsFragments: boolean,
): Work<void> {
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
  { filter, hidesOutlines }: EventOptions,
): Generator<Buffer> {
  for (const fields of revision.chunks()) {
    const events = toEtcdEvents(fields, hidesOutlines);
    const fragments = splitIntoFragments(filter?.(events) ?? events);
    if (fragments.length === 0) yield EMPTY_CHUNK;
    for (const fragment of fragments) yield call.encodeItems('events', fragment);
  }
}
