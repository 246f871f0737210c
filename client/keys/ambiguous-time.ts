/*
 * After a leader's clock was wrong, a time can fit at several places in the history, and the node picks one. If it has
 * picked an early one, a read of the past undoes changes that are dated before the requested time.
 */
import { formatIsoTime } from '../../src/text/time.ts';
import { warn } from '../connection/notifications.ts';
import { localError } from '../errors.ts';
import type { Change, ChangesReply } from '../results.ts';

/** What the past is read for. The chosen revision may well be right, so only a rollback refuses it. A read warns. */
export type PastUse = 'read' | 'rollback';

/** Returns a check for each change after `chosen`, the revision that the node gave for `when`. */
export function undoneChangeCheck(
  when: Date,
  chosen: ChangesReply['before'],
  use: PastUse,
): (change: Change) => void {
  const chosenMs = chosen.time === undefined ? Number.NEGATIVE_INFINITY : Date.parse(chosen.time);
  let hasWarned = false;
  return change => {
    if (change.type === 'access' || change.time === undefined) return;
    const changeMs = Date.parse(change.time);
    const isDatedEarlier = changeMs <= when.getTime();
    if (!isDatedEarlier || 'lease' in (change.type === 'set' ? change : (change.prev ?? {}))) return;
    const finding = `a leader's clock was wrong, so ${formatIsoTime(when.getTime())} fits revision ${chosen.rev}, and also revision ${change.rev} or a later one`;
    const advice = 'find the revision with raftline changes, and give it instead of a time';
    // By its date, this change has replaced the chosen revision before the requested time.
    if (use === 'rollback' && changeMs > chosenMs)
      throw localError('BAD_REQUEST', `the time is ambiguous: ${finding}; ${advice}`, { op: 'changes' });
    if (!hasWarned) warn(`${finding}; revision ${chosen.rev} is used, and if that is wrong, ${advice}`);
    hasWarned = true;
  };
}
