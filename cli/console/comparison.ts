import type { Client } from '../../client/client.ts';
import { compareStates } from '../../client/recipes/diff.ts';
import type { KeySelection } from '../../client/recipes/key-selection.ts';
import { type KeyState, readPastState, readState } from '../../client/recipes/key-state.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { describeOutlines, unchanged } from '../changes/outline-diff.ts';
import { keyPrefix } from '../keys/prefix.ts';
import { contextOf } from '../program/library.ts';
import type { Comparison, Diff, Sides } from './api.ts';
import { diffOf, listedDiffs, type ValueChange } from './diffs.ts';
import { readMasking } from './masks.ts';

const MAX_LISTED_DIFFERENCES = 1_000;

export async function compare(client: Client, request: Sides): Promise<Comparison> {
  const [from, to] = [keyPrefix(request.from), keyPrefix(request.to)];
  const before = await stateAt(client, from, from, request.fromRev);
  const after = await stateAt(client, to, to, request.toRev);
  const { differences, leased } = compareStates(before, after);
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
    omittedChanges: differences.length - changes.length,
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
    (await stateAt(client, { key }, key, rev)).entries.get('')?.value ?? null;
  const change = {
    before: await valueAt(sides.from + path, sides.fromRev),
    after: await valueAt(sides.to + path, sides.toRev),
  };
  return diffOf(change, !reveal && (await maskingOf(client, sides))(path, change));
}

/** Masks both values if a policy marks the key as sensitive on either side. */
async function maskingOf(client: Client, { from, to }: Sides) {
  const isMasked = await readMasking(client);
  return (path: string, { before, after }: ValueChange) =>
    [from, to].some(prefix => isMasked(prefix + path, before, after));
}

/** Reads one side of a comparison. `client.diff` is not used, because it cannot compare two past revisions. */
async function stateAt(client: Client, keys: KeySelection, base: string, rev: number): Promise<KeyState> {
  const context = contextOf(client);
  const present = await readState(context, { keys, base }, {});
  if (rev > present.rev)
    rejectRequest('BAD_REQUEST', `there is no revision ${rev} yet; the latest is ${present.rev}`);
  return rev === 0 || rev === present.rev ? present : readPastState(context, present, rev, {});
}
