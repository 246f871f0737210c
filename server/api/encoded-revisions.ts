import type { NotifiedRevision } from '../ports/requests.ts';
import type { Work } from '../state/work.ts';

/** The events of a large revision, in the encoding of a gRPC or etcd client. */
interface EncodedRevision {
  readonly bytes: number;
  /** Undefined if only the size was kept. The events are then encoded again, as fast as the client reads them. */
  readonly chunks: readonly Buffer[] | undefined;
}

const encodedRevisions = new WeakMap<NotifiedRevision, Map<string, EncodedRevision>>();

/**
 * Encodes a revision, one chunk in each step. The result is cached per `encoding`, for other watches. A watch with its
 * own filter passes no `encoding`, and so bypasses the cache. `keep` says what the result holds: only the total size,
 * all chunks, or all chunks joined into one.
 */
export function* encodeOnce(
  revision: NotifiedRevision,
  encoding: string | undefined,
  source: Iterable<Buffer>,
  keep: 'size' | 'chunks' | 'one chunk',
): Work<EncodedRevision> {
  const cache = encodedRevisions.get(revision) ?? new Map<string, EncodedRevision>();
  encodedRevisions.set(revision, cache);
  const cached = encoding === undefined ? undefined : cache.get(encoding);
  if (cached !== undefined) return cached;
  const chunks: Buffer[] | undefined = keep === 'size' ? undefined : [];
  let bytes = 0;
  for (const chunk of source) {
    bytes += chunk.length;
    chunks?.push(chunk);
    yield;
  }
  const encoded = { bytes, chunks: keep === 'one chunk' ? [Buffer.concat(chunks ?? [])] : chunks };
  if (encoding !== undefined) cache.set(encoding, encoded);
  return encoded;
}
