/**
 * When the leader sends entries, and how many. Figure 2 would allow it to send everything from `nextIndex` on, again and
 * again, so nothing here is needed for safety, and you can skip this file on a first reading.
 *
 * While the leader searches for the last common entry, it *probes* with one small message at a time. Once the logs
 * match, it *streams*: it sends new entries without waiting for the responses to earlier ones.
 */
import type { Entry, Log } from '../../src/raft/log.ts';
import type { AppendEntries } from '../../src/raft/messages.ts';
import type { Progress } from '../../src/raft/progress.ts';
import type { State } from '../../src/raft/state.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';

/** The limits for unacknowledged messages to one follower. */
const MAX_INFLIGHT_MESSAGES = 128;
const MAX_INFLIGHT_BYTES = 4 * 1_048_576;
/** Probes are small, since they may well be rejected. */
const MAX_PROBE_BYTES = 4_096;
const MAX_ENTRIES_PER_DISK_READ = 4_096;

/** Whether a leader that has entries up to `lastIndex` should send this follower an AppendEntries now. */
export function isAppendDue(progress: Progress, lastIndex: number, commitIndex: number): boolean {
  const { mode, isWaiting, inFlight, inFlightBytes, nextIndex, matchIndex, sentCommitIndex } = progress;
  if (mode === 'snapshot') return false;
  if (mode === 'probe') return !isWaiting;
  const hasCapacity = !isWaiting && inFlight < MAX_INFLIGHT_MESSAGES && inFlightBytes < MAX_INFLIGHT_BYTES;
  if (nextIndex <= lastIndex && hasCapacity) return true;
  // A new commit index is piggybacked on the next entries. If there are none, it needs an empty AppendEntries.
  return inFlight === 0 && sentCommitIndex < Math.min(commitIndex, matchIndex);
}

/** Returns the entries for the next AppendEntries, up to `lastIndex`, and records that they are in flight. */
export function takeBatch(log: Log, progress: Progress, lastIndex: number): Entry[] {
  if (progress.mode === 'probe') {
    progress.isWaiting = true;
    return log.cachedEntries(progress.nextIndex, lastIndex, MAX_PROBE_BYTES);
  }
  const entries = log.cachedEntries(progress.nextIndex, lastIndex, THRESHOLDS.appendBatchBytes);
  const lastEntry = entries.at(-1);
  if (lastEntry !== undefined) {
    const bytes = entries.reduce((sum, entry) => sum + entry.size, 0);
    progress.onEntriesSent(lastEntry.index, bytes);
  }
  return entries;
}

/**
 * A production node keeps only the end of its log in memory. If a stream needs older entries, the request names their
 * range, and the stream waits. The host reads them from disk, and then calls `Progress.onStoredEntriesSent`.
 */
export function withStoredRange(request: AppendEntries, log: Log, progress: Progress): AppendEntries {
  const from = request.prevIndex + 1;
  if (progress.mode === 'probe' || from >= log.firstCachedIndex) return request;
  progress.isWaiting = true;
  const to = Math.min(log.firstCachedIndex - 1, from + MAX_ENTRIES_PER_DISK_READ - 1);
  return { ...request, stored: { from, to } };
}

/**
 * Unacknowledged messages may be slow rather than lost, and sending them again would only slow them further. So an empty
 * AppendEntries follows them, and its response shows where to continue. Returns false, and sends nothing, if the last
 * entry that was sent has been compacted since.
 */
export function sendLossCheck(state: State, id: string, progress: Progress): boolean {
  const { log, term, commitIndex: commit } = state;
  const prevIndex = progress.mode === 'snapshot' ? log.last.index : progress.nextIndex - 1;
  const prevTerm = log.termAt(prevIndex);
  if (prevTerm === undefined) return false;
  progress.onStalled();
  state.send(id, { type: 'append', term, prevIndex, prevTerm, commit, entries: [] });
  return true;
}
