import type { Client } from '../../client/client.ts';
import { compareStates } from '../../client/keys/diff.ts';
import { loadStateAt } from '../../client/tooling/read/states.ts';
import { isBaseKey } from '../../config/document/base.ts';
import { keyPrefix } from '../options/prefix.ts';
import { describeOutlines, unchanged } from '../review/outline-diff.ts';
import type { Comparison, Diff, Sides } from './api.ts';
import { diffOf, listedDiffs, type ValueChange } from './diffs.ts';
import { readMasking } from './masks.ts';

const MAX_LISTED_DIFFERENCES = 1_000;

/** `client.diff` is not used, because it cannot compare two past revisions. */
export async function compare(client: Client, request: Sides): Promise<Comparison> {
  const [from, to] = [keyPrefix(request.from), keyPrefix(request.to)];
  const before = await loadStateAt(client, from, from, request.fromRev);
  const after = await loadStateAt(client, to, to, request.toRev);
  const { leased, ...diff } = compareStates(before, after);
  // A promotion leaves the base of its target alone, so that difference would never go away.
  const differences = diff.differences.filter(({ path }) => from === to || !isBaseKey(path));
  const sides = { from, fromRev: before.rev, to, toRev: after.rev };
  const isMasked = await maskingOf(client, sides);
  const listedDiff = listedDiffs();
  const outlines = await describeOutlines(new Map(differences.map(change => [change.path, change])), {
    read: async path => unchanged(after.entries.get(path)?.value),
    isMasked,
  });
  const changes = differences.slice(0, MAX_LISTED_DIFFERENCES).map(difference => ({
    key: difference.path,
    type: difference.type,
    diff: listedDiff(difference, isMasked(difference.path, difference)),
    members: outlines.get(difference.path),
  }));
  return {
    sides,
    changes,
    omittedChanges: differences.slice(changes.length).filter(({ path }) => !outlines.has(path)).length,
    leasedKeys: leased.length,
    isEmpty: before.entries.size === 0 && after.entries.size === 0,
  };
}

/** The diff of one path. `sides` are those of a `Comparison`. */
export async function compareValues(
  client: Client,
  sides: Sides,
  path: string,
  reveal: boolean,
): Promise<Diff> {
  const valueAt = async (key: string, rev: number) =>
    (await loadStateAt(client, { key }, key, rev)).entries.get('')?.value ?? null;
  const change = {
    before: await valueAt(sides.from + path, sides.fromRev),
    after: await valueAt(sides.to + path, sides.toRev),
  };
  return diffOf(change, !reveal && (await maskingOf(client, sides))(path, change));
}

/** Masks both values if a policy marks the key as sensitive on either side. */
async function maskingOf(client: Client, { from, to }: Sides) {
  const isMasked = await readMasking(client, [from, to]);
  return (path: string, { before, after }: ValueChange) =>
    [from, to].some(prefix => isMasked(prefix + path, before, after));
}
