/*
 * If a JSON object contains ciphertext, an editor masks only its secret members, so that the user need not retype the
 * others. A list is masked as a whole: its items may move, and a mask would then stand for the secret of another item.
 */

import { replaceParts, type ValuePart } from '../../../config/document/encrypted.ts';
import { isJsonObject, jsonMembersOf, MAX_MEMBER_KEY_CHARS } from '../../../config/document/json-members.ts';
import { KEPT_VALUE } from '../../../config/document/sensitive.ts';
import type { ConfigMap, ConfigNode, JsonParser } from '../../../config/document/tree.ts';
import { mayHoldCiphertext } from '../../../config/engine/secrets.ts';

/** A masked value with `KEPT_VALUE` in place of its secrets. Undefined if it must be hidden as a whole. */
export function maskMembers(
  key: string,
  value: string | null,
  isMasked: (key: string, text: string) => boolean,
): string | undefined {
  if (!mayHoldCiphertext(value)) return undefined;
  const secrets = [...membersOf(key, value).values()].filter(
    member => mayHoldCiphertext(member.text) || isMasked(member.key, member.text),
  );
  if (secrets.length === 0) return undefined;
  return replaceParts(
    value,
    secrets.map(secret => ({ ...secret, text: KEPT_VALUE })),
  );
}

/**
 * An export shows an untyped JSON object as a string. This parses each string that is in `texts` back into an object.
 */
export function withObjects(tree: ConfigMap, texts: ReadonlySet<string>, parseJson: JsonParser): ConfigMap {
  if (texts.size === 0) return tree;
  const convert = (node: ConfigNode): ConfigNode => {
    if (node instanceof Map) return withObjects(node, texts, parseJson);
    return typeof node === 'string' && texts.has(node) ? parseJson(node) : node;
  };
  return new Map([...tree].map(([name, node]) => [name, convert(node)]));
}

/**
 * Replaces each mask in an edited value by the stored member. A mask without a stored member stays, and the review
 * refuses it.
 */
export function unmaskMembers(key: string, edited: string, stored: string | null | undefined): string {
  if (!edited.includes(KEPT_VALUE) || !mayHoldCiphertext(stored)) return edited;
  const originals = membersOf(key, stored);
  const kept = [...membersOf(key, edited).values()].flatMap(member => {
    const original = member.text === JSON.stringify(KEPT_VALUE) ? originals.get(member.key) : undefined;
    return original === undefined ? [] : { ...member, text: original.text, isJson: true };
  });
  return replaceParts(edited, kept);
}

/** The members of a JSON object by their keys, each with its JSON text. Empty unless every member has a key of its own. */
function membersOf(key: string, value: string): Map<string, ValuePart> {
  const members = new Map<string, ValuePart>();
  if (!isJsonObject(value)) return members;
  let keyChars = 0;
  for (const { key: name, start, end } of jsonMembersOf(key, value, { isWhole: () => true })) {
    keyChars += name.length;
    if (members.has(name) || keyChars > MAX_MEMBER_KEY_CHARS) return new Map();
    members.set(name, { key: name, text: value.slice(start, end), span: [start, end] });
  }
  return members;
}
