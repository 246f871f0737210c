/* Encrypting thousands of values takes seconds, so not every write can wait for the earlier ones. */
import type { Call } from '../connection/call.ts';
import { namesLease, WriteConflicts } from '../connection/write-conflicts.ts';

export interface Holds {
  /** Whether a write has yet to be encrypted. */
  holds(call: Call): boolean;
  /** Whether a write was held before the encrypting prefixes were known, so that it may lie outside them. */
  isHeldBlindly(call: Call): boolean;
}

/**
 * Returns the queued writes that may be sent ahead of the held ones. None of them conflicts with a write that it passes.
 * Plain writes go at once. Encrypted ones keep their order until any write is urgent.
 */
export function findOvertakers(queued: readonly Call[], gate: Holds, now: number): Set<Call> {
  const overtakers = new Set<Call>();
  const writes = queued.filter(call => !call.isSettled && !call.isSafe && call.op !== 'renew');
  const ready = new Set(writes.filter(call => !gate.holds(call)));
  const isAnyUrgent = [...ready].some(call => isUrgent(call, now));
  const mayGo = (call: Call) => ready.has(call) && (isAnyUrgent || call.encryption === 'unchecked');
  if (!writes.some(mayGo)) return overtakers;
  const waiting = new WriteConflicts();
  for (const call of writes) {
    if (mayGo(call) && !waiting.conflictsWith(call)) overtakers.add(call);
    else if (!isAnyUrgent && gate.isHeldBlindly(call)) break;
    else waiting.add(call);
  }
  return overtakers;
}

/** A signal or a lease may end at any time. */
function isUrgent(call: Call, now: number): boolean {
  const { op, hasSignal, madeAt, timeout } = call;
  return hasSignal || op === 'grant' || now - madeAt >= timeout / 2 || namesLease(call);
}
