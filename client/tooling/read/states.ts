/* The keys of a selection, now or in the past, for the comparisons of the CLI and the console. */
import { rejectRequest } from '../../../src/wire/errors.ts';
import type { Client } from '../../client.ts';
import { contextOfClient } from '../../config/target.ts';
import { wasSkipped } from '../../keys/history.ts';
import { type KeySelection, resolveNames } from '../../keys/key-selection.ts';
import { type KeyState, readPastState, readState } from '../../keys/key-state.ts';
import type { WatchTarget } from '../../views/watch.ts';

/** What `diff` and the plans would select for these names; undefined if the names do not go together. */
export function selectionsOf(
  client: Client,
  names: readonly string[],
  when?: number | Date,
): Promise<readonly KeySelection[] | undefined> {
  return resolveNames(contextOfClient(client), names, {}, when);
}

/** Revision 0 stands for the present. */
export async function loadStateAt(
  client: Client,
  keys: KeySelection,
  base: string,
  rev: number,
): Promise<KeyState> {
  const context = contextOfClient(client);
  const present = await readState(context, { keys, base }, {});
  if (rev > present.rev)
    rejectRequest('BAD_REQUEST', `there is no revision ${rev} yet; the latest is ${present.rev}`);
  return rev === 0 || rev === present.rev ? present : readPastState(context, present, rev, {});
}

/** Whether the changes from this revision on are complete, because a restore has skipped the revisions that seem missing. */
export function startsInSkippedRevisions(
  client: Client,
  target: WatchTarget,
  from: number,
): Promise<boolean> {
  return wasSkipped(contextOfClient(client), target, from - 1);
}
