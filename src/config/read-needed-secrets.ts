/* Finds the secrets that a reader must decrypt. */
import type { ConfigNode } from '../document/tree.ts';
import type { Member } from './read-member.ts';
import { isArmoured, mayHoldCiphertext, type Secret, secretsInValue } from './secrets.ts';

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
