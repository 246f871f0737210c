/* Two mirrors whose target prefixes overlap would remove each other's keys at every resync. They find each other by
 * their checkpoints in the target cluster. */

import type { Client, Entry } from '../../../client/client.ts';
import { ignoring } from '../../../client/errors.ts';
import { prefixesOverlap } from '../../../src/wire/binary-key.ts';
import { endsWithName } from '../../../src/wire/text.ts';
import { listEntries } from '../../options/prefix.ts';
import { quoteIfNeeded } from '../../program/output.ts';
import {
  MirrorConfigError,
  type MirrorPosition,
  POSITION_SUFFIX,
  parsePosition,
  positionKeyOf,
  type SourceIdentity,
  sharesLineage,
} from './mirror-position.ts';
import { MIRRORS_PREFIX, PrefixMapping, statePrefixOf } from './prefix-mapping.ts';

/**
 * Throws if another mirror writes different source keys into this mirror's target prefix. Resolves with whether the
 * check was complete: the user may lack the permission to read some checkpoints.
 */
export async function checkOverlap(
  target: Client,
  mapping: PrefixMapping,
  source: SourceIdentity,
): Promise<boolean> {
  const { entries, isComplete } = await readMirrorState(target, mapping);
  for (const { key, value } of entries) {
    if (value === null || !key.endsWith(`/${POSITION_SUFFIX}`) || key === positionKeyOf(mapping)) continue;
    const name = key.slice(MIRRORS_PREFIX.length, -POSITION_SUFFIX.length - 1);
    if (!prefixesOverlap(name, mapping.to.replace(/^\/+/, ''))) continue;
    const position = parsePosition(key, value);
    const other = new PrefixMapping(
      position.from,
      position.to ?? legacyTargetPrefix(name, position, mapping),
    );
    if (!prefixesOverlap(mapping.to, other.to)) continue;
    if (sharesLineage(position, source) && mapSameKeys(mapping, other)) continue;
    const message = `the target prefix ${quoteIfNeeded(mapping.to)} overlaps ${quoteIfNeeded(other.to)}, the target of another mirror`;
    const hint = `choose another prefix with --as, or remove ${quoteIfNeeded(key)} from the target cluster if that mirror is retired`;
    throw new MirrorConfigError(`${message}, and they would remove each other's keys: ${hint}`);
  }
  return isComplete;
}

/** Whether two overlapping mappings fill every shared target key from the same source key. */
function mapSameKeys(first: PrefixMapping, other: PrefixMapping): boolean {
  const [outer, inner] = other.to.startsWith(first.to) ? [first, other] : [other, first];
  return outer.sourceKeyOf(inner.to) === inner.from;
}

/**
 * Infers the target prefix of a 0.3.0 checkpoint, whose key holds only `name`: the prefix without leading or trailing
 * slashes. If several prefixes are possible, prefers one that overlaps this mirror's target prefix.
 */
function legacyTargetPrefix(name: string, { from }: MirrorPosition, ownMapping: PrefixMapping): string {
  if (statePrefixOf(from) === statePrefixOf(name) && prefixesOverlap(from, ownMapping.to)) return from;
  const leadingSlashes = /^\/*/.exec(ownMapping.to)?.[0] ?? '';
  return leadingSlashes + (endsWithName(name) ? `${name}/` : name);
}

/** Reads the state keys of all mirrors or, if that is denied, only of those that could overlap this mirror. */
async function readMirrorState(
  target: Client,
  mapping: PrefixMapping,
): Promise<{ readonly entries: readonly Entry[]; readonly isComplete: boolean }> {
  const all = await listEntries(target, MIRRORS_PREFIX).catch(ignoring('DENIED'));
  if (all !== undefined) return { entries: all, isComplete: true };
  const { to, statePrefix } = mapping;
  const shorterPrefixes = Array.from({ length: to.length }, (_, length) => to.slice(0, length));
  const outerStatePrefixes = new Set(
    shorterPrefixes.filter(prefix => !endsWithName(prefix)).map(statePrefixOf),
  );
  const outer = await Promise.all(
    [...outerStatePrefixes].map(prefix => target.get(prefix + POSITION_SUFFIX).catch(ignoring('DENIED'))),
  );
  const inner = await listEntries(target, MIRRORS_PREFIX + to.replace(/^\/+/, '')).catch(ignoring('DENIED'));
  return {
    entries: [
      ...outer.filter(entry => entry !== undefined),
      ...(inner ?? (await listEntries(target, statePrefix))),
    ],
    isComplete: inner !== undefined && !outer.includes(undefined),
  };
}
