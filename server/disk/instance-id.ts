import { randomBytes } from 'node:crypto';

const TIME_DIGITS = 12;
const RANDOM_BYTES = 8;

/** The id of a new data directory: its creation time and a random number, in hex. */
export function newInstanceId(now: number): string {
  return now.toString(16).padStart(TIME_DIGITS, '0') + randomBytes(RANDOM_BYTES).toString('hex');
}

/**
 * Whether the data directory `id` is known to be newer than `other`. Both belong to one node, so their timestamps
 * usually come from one clock. Ids from 0.3.0 and earlier have no timestamp, and count as the oldest.
 */
export function isNewerInstance(id: string, other: string): boolean {
  return creationTime(id) > creationTime(other);
}

function creationTime(id: string): number {
  return id.length === TIME_DIGITS + 2 * RANDOM_BYTES ? Number.parseInt(id.slice(0, TIME_DIGITS), 16) : 0;
}
