/* The merged document that `read` returns. */
import type { ConfigMap, ConfigNode } from '../document/tree.ts';
import type { StoredValue } from './reading/precedence.ts';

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
