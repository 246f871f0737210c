import type { Client, Diff, KeySelection } from '../../../client/client.ts';
import { WITH_OUTLINES } from '../../../client/context/outlines.ts';
import { baseOf } from '../../../client/keys/key-selection.ts';
import { selectionsOf } from '../../../client/tooling/read/states.ts';
import { describePast } from '../../options/past.ts';
import { UsageError } from '../../program/command-spec.ts';
import { quoteIfNeeded } from '../../program/output.ts';

/** Resolves names as the library would, so that the output can show whether `/app` stands for `/app/`. */
export async function selectKeys(
  command: string,
  client: Client,
  names: readonly string[],
  when?: number | Date,
): Promise<readonly KeySelection[]> {
  const selections = await selectionsOf(client, names, when);
  if (selections !== undefined) return selections;
  throw new UsageError(`${command}: end both names with a slash, or neither: /a/ /b/ or /a /b`);
}

/** Whether neither of two compared states has a key. They are then equal, but a name is probably mistyped. */
export async function areBothEmpty(client: Client, keys: KeySelection, diff: Diff): Promise<boolean> {
  if (diff.differences.length > 0 || diff.leased.length > 0) return false;
  if (typeof keys !== 'string' && (await client.get(keys.key)).value !== null) return false;
  for await (const _ of client.list(typeof keys === 'string' ? keys : `${keys.key}/`, {
    limit: 1,
    ...WITH_OUTLINES,
  }))
    return false;
  return true;
}

export function describeMissing(keys: KeySelection, when: number | Date): string {
  return `there is no such key or prefix as ${quoteIfNeeded(baseOf(keys))}, now or ${describePast(when)}`;
}
