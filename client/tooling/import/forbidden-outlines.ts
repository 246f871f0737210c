/* Lets a user import a file who may write its keys, but not the outlines of the objects around them. */

import { hasOutlineName } from '../../../config/document/listing.ts';
import { findFirstRecords } from '../../../config/document/outline-changes.ts';
import type { ReviewedPlan } from '../../config/review.ts';
import type { ReplyTo } from '../../connection/call.ts';

/** An outline stays in the plan if it contradicts the stored one, since the import would otherwise do less in silence. */
export function withoutForbiddenOutlines(
  user: ReplyTo<'whoami'> | undefined,
  plan: ReviewedPlan,
  fileKeys: readonly string[],
): ReviewedPlan {
  if (user === undefined || !user.access || user.all) return plan;
  const optional = findFirstRecords(
    new Map(
      plan.writes.map(({ key, before, after }) => [
        key,
        { before: before?.value ?? null, after: after?.value ?? null },
      ]),
    ),
  );
  const mayWrite = (key: string): boolean => user.write.some(prefix => key.startsWith(prefix));
  // A reviewer who may only read needs the diff of whoever will write it, with the same id.
  if (!fileKeys.some(key => !hasOutlineName(key) && mayWrite(key))) return plan;
  return { ...plan, writes: plan.writes.filter(({ key }) => mayWrite(key) || !optional.has(key)) };
}
