/* Lets a user import a file who may write its keys, but not the outlines of the objects around them. */

import { hasOutlineName } from '../../../config/document/listing.ts';
import { findFirstRecords } from '../../../config/document/outline-changes.ts';
import type { Plan } from '../../../config/engine/plan.ts';
import type { ClientContext } from '../../context/context.ts';
import { ignoreUnsupported } from '../../errors.ts';

/** An outline stays in the plan if it contradicts the stored one, since the import would otherwise do less in silence. */
export async function withoutForbiddenOutlines(
  context: ClientContext,
  plan: Plan,
  fileKeys: readonly string[],
): Promise<Plan> {
  const optional = findFirstRecords(
    new Map(
      plan.writes.map(({ key, before, after }) => [
        key,
        { before: before?.value ?? null, after: after?.value ?? null },
      ]),
    ),
  );
  if (optional.size === 0) return plan;
  const user = await context.request('whoami', {}).catch(ignoreUnsupported);
  if (user === undefined || !user.access || user.all) return plan;
  const mayWrite = (key: string): boolean => user.write.some(prefix => key.startsWith(prefix));
  // A reviewer who may only read needs the diff of whoever will write it, with the same id.
  if (!fileKeys.some(key => !hasOutlineName(key) && mayWrite(key))) return plan;
  return { ...plan, writes: plan.writes.filter(({ key }) => mayWrite(key) || !optional.has(key)) };
}
