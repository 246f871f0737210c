/* A watch that skips compacted revisions relies on a proof from what its node has left. The model has the whole log. */
import { isDeepStrictEqual } from 'node:util';
import { proveQuiet } from '../../server/state/quiet-range.ts';
import type { Store } from '../../server/state/store.ts';
import { runToCompletion } from '../../server/state/work.ts';
import { Rng } from '../core/rng.ts';
import { compareStrings, type KeyChange, startsWithBytes } from '../model/keys.ts';
import type { Model } from '../model/model.ts';
import { abbreviate } from '../model/replies.ts';
import { violated } from './violation.ts';

export const NO_EVENT_IS_SKIPPED = 'a watch skips no event with the compacted revisions';

const TARGETS_PER_CHECK = 12;

export type WatchTarget = { readonly key: string } | { readonly prefix: string };

/** A key that was changed in one of these revisions, or a prefix of it. */
export function chooseTarget(rng: Rng, model: Model, firstRev: number, lastRev: number): WatchTarget {
  const changes = model.keys.changesOf(rng.between(firstRev, lastRev));
  const key = changes.length === 0 ? '/a' : rng.pick(changes).key;
  const characters = [...key];
  return rng.chance(0.5)
    ? { key }
    : { prefix: characters.slice(0, rng.between(1, characters.length)).join('') };
}

export function changesOf(model: Model, target: WatchTarget, rev: number): KeyChange[] {
  const isWatched = ({ key }: KeyChange) =>
    'key' in target ? key === target.key : startsWithBytes(key, target.prefix);
  return model.keys.changesOf(rev).filter(isWatched);
}

/** Checks a few of the proofs that a store would give. Nobody may watch from `discardedRev` or before. */
export function checkProofs(name: string, store: Store, model: Model, discardedRev = 0): void {
  const { compacted } = store.history;
  if (compacted === 0) return;
  const rng = new Rng(store.rev);
  for (let count = 0; count < TARGETS_PER_CHECK; count += 1) {
    const target = chooseTarget(rng, model, 1, store.rev);
    const quiet = runToCompletion(proveQuiet(store, target));
    if (quiet === undefined || quiet.firstRev > compacted) continue;
    const { firstRev, writes, nextRev } = quiet;
    const fail = (problem: string) =>
      violated(
        NO_EVENT_IS_SKIPPED,
        `${name}, ${abbreviate(target)} from ${firstRev} to ${nextRev}: ${problem}`,
      );
    if (firstRev <= discardedRev) fail(`a client has compacted ${discardedRev}`);
    for (let rev = firstRev; rev < nextRev; rev += 1) {
      const actual = (rev === firstRev ? writes : []).map(({ key, entry }) => ({ key, after: entry }));
      const expected = changesOf(model, target, rev).map(({ key, after }) => ({ key, after }));
      actual.sort((a, b) => compareStrings(a.key, b.key));
      if (!isDeepStrictEqual(actual, expected)) fail(`${rev} has ${abbreviate(expected)}`);
    }
  }
}
