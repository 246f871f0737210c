import { setTimeout as pause } from 'node:timers/promises';
import type { Client, Entry } from '../../client/client.ts';
import type { PrefixMapping } from './prefix-mapping.ts';

/** Differing keys are reread, because a running mirror may be about to copy them. */
const MAX_COMPARE_ROUNDS = 10;
/** With more differences than this, the copy is not just lagging. */
const MAX_RECHECKED_KEYS = 1_000;
const RECHECK_DELAY_MS = 200;

interface Difference {
  readonly key: string;
  readonly state: 'missing' | 'different' | 'extra';
}

/** Compares a copy with the original. Both may change meanwhile: a key counts as equal if it is so at one moment. */
export async function compareWithSource(
  source: Client,
  target: Client,
  prefix: PrefixMapping,
): Promise<{ readonly keys: number; readonly leased: number; readonly different: readonly Difference[] }> {
  const entries: Entry[] = [];
  for await (const entry of source.list(prefix.from, { values: true })) entries.push(entry);
  const { wanted, leased } = prefix.wanted(entries);
  const keys = wanted.size;
  const different: Difference[] = [];
  for await (const { key, value, lease } of prefix.listTargetEntries(target)) {
    const expected = wanted.get(key);
    if (expected === undefined && lease === undefined) different.push({ key, state: 'extra' });
    else if (expected !== undefined && (expected !== value || lease !== undefined))
      different.push({ key, state: 'different' });
    wanted.delete(key);
  }
  for (const key of wanted.keys()) different.push({ key, state: 'missing' });
  let remaining: readonly Difference[] = different;
  for (
    let round = 1;
    round < MAX_COMPARE_ROUNDS && remaining.length > 0 && remaining.length <= MAX_RECHECKED_KEYS;
    round += 1
  ) {
    await pause(RECHECK_DELAY_MS);
    remaining = await recheckDifferences(remaining, source, target, prefix);
  }
  return { keys, leased, different: remaining };
}

async function recheckDifferences(
  candidates: readonly Difference[],
  source: Client,
  target: Client,
  prefix: PrefixMapping,
): Promise<readonly Difference[]> {
  const originals = await source.getMany(
    candidates.map(({ key }) => prefix.from + key.slice(prefix.to.length)),
  );
  const copies = await target.getMany(candidates.map(({ key }) => key));
  return candidates.flatMap(({ key }, index) => {
    const expected = prefix.valueOf(originals[index] ?? {});
    const { value = null, lease } = copies[index] ?? {};
    if (expected === (value ?? undefined) && (value === null || lease === undefined)) return [];
    return { key, state: value === null ? 'missing' : expected === undefined ? 'extra' : 'different' };
  });
}
