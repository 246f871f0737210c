/**
 * The leader's part of a leadership transfer (thesis §3.10).
 *
 * While `state.transfer` is set, the leader accepts no writes, so that the target can catch up. The leader then sends
 * TimeoutNow, and the target starts an election at once. That election's term makes the leader step down.
 */
import type { Timing } from '../../src/raft/core.ts';
import type { State } from '../../src/raft/state.ts';

/** Does nothing unless this node leads, and `to` is another voter. */
export function startTransfer(state: State, to: string): void {
  if (state.role !== 'leader' || to === state.id || !state.quorum.has(to)) return;
  // Repeating the request must not extend the deadline, or retries could block writes indefinitely.
  if (state.transfer?.to === to) return;
  state.transfer = { to, ticks: 0, isTimeoutNowSent: false };
}

/**
 * Sends TimeoutNow once the target has the whole log and all of it is committed, so that pending writes get their
 * replies before the leader changes.
 */
export function sendTimeoutNowIfDue(state: State): void {
  const { transfer, progress, log, term, commitIndex } = state;
  if (transfer === undefined || transfer.isTimeoutNowSent || commitIndex < log.last.index) return;
  if (progress.get(transfer.to)?.matchIndex !== log.last.index) return;
  transfer.isTimeoutNowSent = true;
  state.send(transfer.to, { type: 'timeout-now', term });
}

/** Aborts a transfer that takes longer than an election timeout, which unblocks writes. */
export function tickTransfer(state: State, { electionTicks }: Timing): void {
  if (state.transfer === undefined) return;
  state.transfer.ticks += 1;
  if (state.transfer.ticks >= electionTicks) state.transfer = undefined;
}
