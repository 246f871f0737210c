/*
 * The encryption settings of a policy. Clients encrypt exactly the parts of a value that these select, and nodes reject
 * a value in which such a part is plain text. A node has no key, so it only checks for the form of an age file.
 */

import { isJsonList, isJsonObject, jsonMembersOf, MAX_MEMBER_KEY_CHARS } from './json-members.ts';
import { matchesKeyPattern, reachesBelow } from './key-pattern.ts';
import { isOutline } from './outline.ts';
import { policiesNear } from './policy-index.ts';

export interface EncryptionPolicy {
  readonly prefix: string;
  readonly encrypt?: readonly string[] | undefined;
  readonly recipients?: readonly string[] | undefined;
  readonly pinned?: readonly string[] | undefined;
  /** In a namespace, the path from the policy's own prefix to `prefix`. */
  readonly base?: string | undefined;
}

/** A whole value, or a member of the JSON object or list in it. */
export interface ValuePart {
  /** For a member, the key that it would have if the object were stored as keys. */
  readonly key: string;
  /** What that key would hold: a string without its quotes, and any other member as JSON. */
  readonly text: string;
  /** The position of a member's JSON text in the value. Undefined for a whole value. */
  readonly span?: readonly [start: number, end: number];
}

/** The base64 starts with `age-encryption.org/v1`. Like `age`, this allows CRLF, and white space around the file. */
const AGE_FILE =
  /^\s*-----BEGIN AGE ENCRYPTED FILE-----\r?\nYWdlLWVuY3J5cHRpb24ub3JnL3Yx[A-Za-z0-9+/]{36}\r?\n[A-Za-z0-9+/=\r\n]+\n-----END AGE ENCRYPTED FILE-----\s*$/;

/** Whether a text has the form of an ASCII-armoured age file. It may still be damaged. */
export function isCiphertext(text: string): boolean {
  return AGE_FILE.test(text);
}

/** Whether an `encrypt` pattern matches a key or a path below it. Ciphertext at such a key covers the whole value. */
export function encryptsKey(policies: readonly EncryptionPolicy[], key: string): boolean {
  return (
    matches(policies, 'encrypt', key, matchesKeyPattern) || matches(policies, 'encrypt', key, reachesBelow)
  );
}

/** Whether a policy lists a key among those that a promotion never overwrites. */
export function isPinned(policies: readonly EncryptionPolicy[], key: string): boolean {
  return matches(policies, 'pinned', key, matchesKeyPattern);
}

function matches(
  policies: readonly EncryptionPolicy[],
  setting: 'encrypt' | 'pinned',
  key: string,
  test: (pattern: string, path: string) => boolean,
): boolean {
  return policiesNear(policies, key).some(
    ({ prefix, base = '', [setting]: patterns }) =>
      key.startsWith(prefix) && patterns?.some(pattern => test(pattern, base + key.slice(prefix.length))),
  );
}

/** The public keys for which a key is encrypted: those of the longest prefix that has any. */
export function recipientsOf(policies: readonly EncryptionPolicy[], key: string): readonly string[] {
  // In a namespace, all enclosing policies have the same prefix, and the nearest has the shortest `base`.
  const depthOf = ({ prefix, base = '' }: EncryptionPolicy) => prefix.length - base.length;
  const [nearest] = policiesNear(policies, key)
    .filter(({ prefix, recipients }) => recipients !== undefined && key.startsWith(prefix))
    .sort((a, b) => depthOf(b) - depthOf(a));
  return nearest?.recipients ?? [];
}

/** The parts of a value that must be ciphertext, whether or not they are. */
export function encryptedParts(
  policies: readonly EncryptionPolicy[],
  key: string,
  value: string,
): ValuePart[] {
  const search = findEncryptedParts(policies, key, value);
  for (let step = search.next(); ; step = search.next()) if (step.done) return step.value;
}

/** The parts of a value that must be ciphertext but are not. A node rejects such a write. */
export function plainParts(policies: readonly EncryptionPolicy[], key: string, value: string): ValuePart[] {
  return encryptedParts(policies, key, value).filter(({ text }) => !isCiphertext(text));
}

/** Finds the first of `plainParts`, with pauses. It retains no other part, since a value can have half a million. */
export function* findPlainPart(
  policies: readonly EncryptionPolicy[],
  key: string,
  value: string,
): Generator<undefined, ValuePart | undefined> {
  const isPlain = ({ text }: ValuePart) => !isCiphertext(text);
  const isFirstPlain = (part: ValuePart, keptCount: number) => keptCount === 0 && isPlain(part);
  return (yield* findEncryptedParts(policies, key, value, isFirstPlain)).find(isPlain);
}

/**
 * Like `encryptedParts`, but yields after each member, and drops the members for which `isKept` is false.
 *
 * - The value of a key that matches a pattern is one part.
 * - Otherwise, each member of a JSON object or list is treated as a key, such as `users/0/password`.
 * - Any other value of `db` may hold `db/password` in an unknown format, so that pattern makes it one part.
 * - `null`, `{}` and outlines only describe the structure of a document, and stay plain.
 */
function* findEncryptedParts(
  policies: readonly EncryptionPolicy[],
  key: string,
  value: string,
  isKept: (part: ValuePart, keptCount: number) => boolean = () => true,
): Generator<undefined, ValuePart[]> {
  const relevant = policiesNear(policies, key).filter(
    ({ prefix, encrypt }) =>
      encrypt !== undefined && (key.startsWith(prefix) || prefix.startsWith(`${key}/`)),
  );
  if (relevant.length === 0 || value === 'null' || value === '{}' || isOutline(key, value)) return [];
  const whole = [{ key, text: value }];
  if (matches(relevant, 'encrypt', key, matchesKeyPattern)) return whole;
  if (!isJsonObject(value)) {
    if (encryptsKey(relevant, key)) return whole;
    if (!isJsonList(value)) return [];
  }
  const parts: ValuePart[] = [];
  let keyChars = 0;
  const isEncrypted = (member: string): boolean => {
    keyChars += member.length;
    return keyChars > MAX_MEMBER_KEY_CHARS || encryptsKey(relevant, member);
  };
  for (const { key: member, start, end } of jsonMembersOf(key, value, { isWhole: isEncrypted })) {
    const isPart = isEncrypted(member);
    if (keyChars > MAX_MEMBER_KEY_CHARS) return whole;
    const json = value.slice(start, end);
    if (json !== 'null' && isPart) {
      const part: ValuePart = {
        key: member,
        text: json.startsWith('"') ? JSON.parse(json) : json,
        span: [start, end],
      };
      if (isKept(part, parts.length)) parts.push(part);
    }
    yield;
  }
  return parts;
}

/**
 * Replaces parts of a value, given in their order, and keeps the rest as it is spelled. A member becomes a JSON string,
 * unless `isJson` says that its new text is JSON already.
 */
export function replaceParts(
  value: string,
  replacements: readonly (ValuePart & { readonly isJson?: boolean })[],
): string {
  let result = '';
  let position = 0;
  for (const { text, span, isJson } of replacements) {
    if (span === undefined) return text;
    result += value.slice(position, span[0]) + (isJson ? text : JSON.stringify(text));
    position = span[1];
  }
  return result + value.slice(position);
}
