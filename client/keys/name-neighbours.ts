/*
 * In a diff or a plan, `/flags/checkout` is a name: that key and the keys below it. A caller who means the plain prefix,
 * which also matches the neighbour `/flags/checkout.enabled`, must not miss keys silently.
 */

import { withoutRange } from '../../src/wire/key-ranges.ts';
import { endsWithName, excerpt } from '../../src/wire/text.ts';
import { warn } from '../connection/notifications.ts';
import type { ClientContext } from '../context/context.ts';
import { ignoring } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import { revisionAt } from './history.ts';
import { type KeySelection, rangeOfPrefix, rangesOf, resolveScopes, type Scope } from './key-selection.ts';

export interface SelectionOptions extends CallOptions {
  /**
   * If true, `/app` also selects `/app.port` and `/apps`. By default, such keys are left out with a warning. False
   * leaves them out silently.
   */
  readonly plainPrefix?: boolean | undefined;
}

const ignoreUnreadable = ignoring('DENIED', 'COMPACTED', 'BAD_REQUEST');

/** Like `resolveScopes`, but with `plainPrefix`, or with a warning of the keys that it would add. */
export async function selectScopes<const Selections extends readonly KeySelection[]>(
  context: ClientContext,
  selections: Selections,
  plainPrefix: boolean | undefined,
  options: CallOptions,
  when?: number | Date,
): Promise<{ [Index in keyof Selections]: Scope }> {
  const names = selections.filter(keys => typeof keys === 'string');
  if (plainPrefix && names.length === selections.length)
    return names.map(name => ({ keys: name, base: name })) as never;
  const scopes = await resolveScopes(context, selections, options, when);
  for (const name of plainPrefix === undefined ? names.filter(endsWithName) : []) {
    const key = await findNeighbour(context, name, options, when);
    if (key === undefined) continue;
    const rule = `${excerpt(name)} selects only that key and those below it, and not ${excerpt(key)}`;
    warn(
      `${rule}; pass plainPrefix: true to select every key that starts with it, or false to omit this warning`,
    );
  }
  return scopes;
}

/** A key that starts with a name but is not below it, now or at `when`. */
async function findNeighbour(
  context: ClientContext,
  name: string,
  options: CallOptions,
  when: number | Date | undefined,
): Promise<string | undefined> {
  const ranges = rangesOf({ key: name, recursive: true }).reduce(withoutRange, [rangeOfPrefix(name)]);
  const past =
    when instanceof Date
      ? await revisionAt(context, { prefix: name }, when, options).catch(ignoreUnreadable)
      : when;
  for (const rev of new Set([undefined, past]))
    for (const range of ranges) {
      const page = await context
        .request('range', { ...range, rev, only: 'keys', limit: 1 }, options)
        .catch(ignoreUnreadable);
      if (page?.entries[0] !== undefined) return page.entries[0].key;
    }
  return undefined;
}
