/* How `show`, `diff`, `apply` and the console present the members of an environment, and which of them they mask. */

import type { Client, Difference, Policy } from '../../client/client.ts';
import type { Environment } from '../../client/tooling/read/environment.ts';
import { isBaseKey } from '../../config/document/base.ts';
import { rootKeyOf } from '../../config/document/paths.ts';
import { diffMembers, type FlatMember, type MemberChange } from '../../config/engine/environment.ts';
import { formatDifference } from './diff-output.ts';
import { maskingPoliciesOf } from './policies.ts';
import { diffMaskingOf } from './sensitive.ts';

/** Says whether a member must be masked. `key` is the key that it has, or would have, in the layer that is shown. */
export type MemberMasking = (key: string, member: FlatMember | undefined) => boolean;

/** `policies` must include the patterns that the layers of a chain share. */
export function memberMaskingOf(policies: readonly Policy[], reveals = false): MemberMasking {
  const isMasked = diffMaskingOf(policies, reveals);
  return (shownKey, member) => {
    if (member === undefined || isBaseKey(shownKey)) return false;
    return [shownKey, member.ownKey ?? shownKey].some(key => isMasked(key, member.text));
  };
}

/** Masks both sides of a change if either is secret in any of these directories, to which its path is relative. */
export function isChangeMasked(
  isMasked: MemberMasking,
  directories: readonly string[],
  { path, before, after }: MemberChange,
): boolean {
  return directories.some(directory =>
    [before, after].some(member => isMasked(keyAt(directory, path), member)),
  );
}

/** The fields of a change for `--json`, and its lines otherwise. */
export function describeChange(
  change: MemberChange,
  masked: boolean,
  name?: string,
): { fields: object; lines: string[] } {
  const difference = differenceOf(change);
  const { type, path } = difference;
  return {
    fields: masked ? { type, path, masked } : difference,
    lines: formatDifference(withTypes(difference, change), name ?? path, masked),
  };
}

export function differenceOf({ path, before, after }: MemberChange): Difference {
  const type = before === undefined ? 'added' : after === undefined ? 'removed' : 'changed';
  return {
    type,
    path: isBaseKey(path) ? '(base)' : path,
    before: before?.text ?? null,
    after: after?.text ?? null,
  };
}

/** The string "80" and the number 80 have the same text. */
export function withTypes(difference: Difference, { before }: MemberChange): Difference {
  if (difference.before !== difference.after) return difference;
  return { ...difference, [before?.isString ? 'before' : 'after']: `${difference.before} (a string)` };
}

/** A value of an environment. A secret has `masked` in place of its `value`. */
export interface ShownMember {
  /** Relative to the selection. A selected key has its last segment. */
  readonly path: string;
  readonly value?: string;
  readonly masked?: true;
  readonly layer: string;
}

/** The values of an environment, without the objects that only hold others. */
export async function readShownMembers(
  client: Client,
  { directory, chain, members }: Environment,
): Promise<ShownMember[]> {
  const isMasked = memberMaskingOf(await maskingPoliciesOf(client, chain));
  return [...members]
    .filter(([, { hasMembers }]) => !hasMembers)
    .map(([path, member]) => ({
      path: path || (directory.split('/').at(-2) ?? ''),
      ...(isMasked(keyAt(directory, path), member) ? { masked: true } : { value: member.text }),
      layer: member.layer ?? '',
    }));
}

/** The members that differ between two environments, or two states of one. */
export async function compareShownMembers(
  client: Client,
  before: Environment,
  after: Environment,
  reveals = false,
): Promise<(MemberChange & { readonly isMasked: boolean })[]> {
  const isMasked = memberMaskingOf(
    await maskingPoliciesOf(client, [...before.chain, ...after.chain]),
    reveals,
  );
  return diffMembers(before.members, after.members).map(change => ({
    ...change,
    isMasked: isChangeMasked(isMasked, [before.directory, after.directory], change),
  }));
}

/** The empty path stands for a selected key itself. */
function keyAt(directory: string, path: string): string {
  return path === '' ? rootKeyOf(directory) : directory + path;
}
