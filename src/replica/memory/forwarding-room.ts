import { requireRoom } from '../../document/heap-room.ts';
import { countParts } from '../../memory/decoded-parts.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import type { WriteRequest } from '../../wire/ops.ts';

/** What an operation or a condition takes while it is encoded for the leader, decoded there, and received as an entry. */
const FORWARDED_PART_BYTES = 200;
/** A write that takes less is not checked. The largest that the client library builds has 33,000 parts. */
const MIN_CHECKED_BYTES = 8_000_000;

/**
 * Why a follower must not forward a write with very many parts. The leader decodes whatever its peers send, so the
 * follower, which holds the same data, goes by its own heap.
 */
export function checkRoomToForward(request: WriteRequest): Failure | undefined {
  if (request.op !== 'txn') return undefined;
  const bytes = FORWARDED_PART_BYTES * countParts(request);
  if (bytes < MIN_CHECKED_BYTES || requireRoom(bytes)) return undefined;
  const advice = 'split it, or send it to the leader';
  return failure('BUSY', `the node has no memory to forward a request with so many parts; ${advice}`);
}
