/* The merged document that `read` returns. */
import type { ConfigMap, ConfigNode } from '../document/tree.ts';
import { isArmoured, mayHoldCiphertext, type Secret, secretsInValue } from './ciphertext.ts';
import type { StoredValue } from './read-place.ts';

/** A member has a value, or members. It has both only for a reader that keeps the keys below a value. */
export interface Member {
  readonly value?: ConfigNode;
  /** Where `value` is stored. For a member of a JSON object, that is the whole object. */
  readonly source?: StoredValue | undefined;
  readonly members?: ReadonlyMap<string, Member>;
  /** The JSON object of a lower layer that `members` override, or a secret that may hold one. */
  readonly base?: StoredValue | undefined;
}

/** The members of an object, whether it is stored as keys or as one JSON value. */
export function membersOf({ value, source, members }: Member = {}): Map<string, Member> {
  if (!(value instanceof Map)) return new Map(members);
  return new Map([...value].map(([name, node]) => [name, { value: node, source }]));
}

/** The tree of a file. If `db` has both a value and members, those are listed under the name `db/`. */
export function treeOfMembers(
  { members }: Member,
  nodeOf = (value: ConfigNode, _source: StoredValue | undefined): ConfigNode => value,
): ConfigMap {
  const tree: ConfigMap = new Map();
  for (const [name, member] of members ?? []) {
    const { value, source } = member;
    if (value !== undefined) tree.set(name, nodeOf(value, source));
    if (member.members !== undefined)
      tree.set(value === undefined ? name : `${name}/`, treeOfMembers(member, nodeOf));
  }
  return tree;
}

/** A member and all those below it. */
export function allMembers(root: Member): Member[] {
  const all = [root];
  for (const { members } of all) for (const member of members?.values() ?? []) all.push(member);
  return all;
}

/** The ciphertexts on which some members depend. Those that a later layer overrides are not among them. */
export function secretsOf(members: Iterable<Member>): Secret[] {
  return [...members].flatMap(({ value, source, base }) => {
    if (base?.text !== undefined && isArmoured(base.text)) return { key: base.key, ciphertext: base.text };
    if (source === undefined || !mayHoldCiphertext(source.text)) return [];
    // An outline can declare a whole JSON text to be a string.
    if (value === source.text) return secretsInValue(source.key, source.text);
    return stringsIn(value ?? null)
      .filter(isArmoured)
      .map(ciphertext => ({ key: source.key, ciphertext }));
  });
}

function stringsIn(node: ConfigNode): string[] {
  if (typeof node === 'string') return [node];
  return node instanceof Map || Array.isArray(node) ? [...node.values()].flatMap(stringsIn) : [];
}
