import type { Client, Entry } from '../../../client/client.ts';
import { WITH_OUTLINES } from '../../../client/context/outlines.ts';
import { listEntries } from '../../options/prefix.ts';
import { sleep } from '../../program/clock.ts';
import { positionKeyOf } from './mirror-position.ts';
import type { PrefixMapping } from './prefix-mapping.ts';

/** Differing keys are reread, because a running mirror may be about to copy them. */
const MAX_COMPARE_ROUNDS = 10;
/** Above this many differences, assume divergence rather than lag, and skip the recheck. */
const MAX_RECHECKED_KEYS = 1_000;
const RECHECK_DELAY_MS = 200;

/** The fields of a source entry that a mirror uses. */
export interface SourceEntry {
  readonly key: string;
  readonly value: string | null;
  readonly lease?: Entry['lease'] | undefined;
}

interface Difference {
  /** The key in the target cluster. */
  readonly key: string;
  readonly state: 'missing' | 'different' | 'extra';
}

interface Comparison {
  /** The value that each key of the copy must have. */
  readonly expected: ReadonlyMap<string, string>;
  /** The number of source keys that are not copied because they have a lease. */
  readonly leased: number;
  readonly different: readonly Difference[];
}

/**
 * Compares the target prefix with the entries of the source. A key that only the target should have is not `extra`:
 * - one with a lease;
 * - one that another client wrote there, while the source has a leased key of that name.
 */
export async function compareWithEntries(
  entries: Iterable<SourceEntry>,
  target: Client,
  mapping: PrefixMapping,
): Promise<Comparison> {
  const expected = new Map<string, string>();
  const leasedKeys = new Set<string>();
  for (const { key, value, lease } of entries) {
    const targetKey = mapping.targetKeyOf(key);
    if (targetKey === undefined || value === null) continue;
    if (lease === undefined) expected.set(targetKey, value);
    else leasedKeys.add(targetKey);
  }
  const missing = new Set(expected.keys());
  const different: Difference[] = [];
  const entriesLeasedAtSource: Entry[] = [];
  for await (const entry of target.list(mapping.to, { values: true, ...WITH_OUTLINES })) {
    const { key, value, lease } = entry;
    if (missing.delete(key)) {
      if (value !== expected.get(key) || lease !== undefined) different.push({ key, state: 'different' });
    } else if (lease === undefined && mapping.targetKeyOf(mapping.sourceKeyOf(key)) !== undefined) {
      if (leasedKeys.has(key)) entriesLeasedAtSource.push(entry);
      else different.push({ key, state: 'extra' });
    }
  }
  for (const { key } of await filterWrittenByMirror(entriesLeasedAtSource, target, mapping))
    different.push({ key, state: 'extra' });
  for (const key of missing) different.push({ key, state: 'missing' });
  return { expected, leased: leasedKeys.size, different };
}

/**
 * The target entries that the mirror wrote, recognised by a checkpoint write in the same revision. Entries older than
 * the target's history cannot be attributed, and are excluded.
 */
async function filterWrittenByMirror(
  entries: readonly Entry[],
  target: Client,
  mapping: PrefixMapping,
): Promise<readonly Entry[]> {
  if (entries.length === 0) return [];
  const from = entries.reduce((oldest, { mod }) => Math.min(oldest, mod), Number.POSITIVE_INFINITY);
  const { events } = await target.history(positionKeyOf(mapping), { from });
  const mirrorRevisions = new Set(events.map(({ rev }) => rev));
  return entries.filter(({ mod }) => mirrorRevisions.has(mod));
}

/** Compares the target with the source. Both may be changing, so a key counts as equal if it matches in any round. */
export async function compareWithSource(
  source: Client,
  target: Client,
  mapping: PrefixMapping,
): Promise<{ readonly keys: number; readonly leased: number; readonly different: readonly Difference[] }> {
  const entries = await listEntries(source, mapping.from);
  const { expected, leased, different } = await compareWithEntries(entries, target, mapping);
  let remaining = different;
  for (
    let round = 1;
    round < MAX_COMPARE_ROUNDS && remaining.length > 0 && remaining.length <= MAX_RECHECKED_KEYS;
    round += 1
  ) {
    await sleep(RECHECK_DELAY_MS);
    remaining = await recheckDifferences(remaining, source, target, mapping);
  }
  return { keys: expected.size, leased, different: remaining };
}

async function recheckDifferences(
  candidates: readonly Difference[],
  source: Client,
  target: Client,
  mapping: PrefixMapping,
): Promise<readonly Difference[]> {
  const originals = await source.getMany(candidates.map(({ key }) => mapping.sourceKeyOf(key)));
  const copies = await target.getMany(candidates.map(({ key }) => key));
  const unleasedValue = (entry: Entry | undefined) =>
    entry?.lease === undefined ? (entry?.value ?? null) : null;
  return candidates.flatMap(({ key }, index) => {
    const [original, copy] = [originals[index], copies[index]];
    if (unleasedValue(original) === unleasedValue(copy)) return [];
    if (copy?.value === null) return { key, state: 'missing' };
    return { key, state: unleasedValue(original) === null ? 'extra' : 'different' };
  });
}
