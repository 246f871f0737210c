/* Finds ciphertext by its form alone. A reader cannot ask the policies, since it may start from a cache file. */
import type { ValuePart } from '../document/encrypted.ts';
import { isJsonList, isJsonObject, jsonMembersOf } from '../document/json-members.ts';

const ARMOUR_START = '-----BEGIN AGE ENCRYPTED FILE-----';

/** An encrypted value, or one encrypted member of the JSON in `key`. */
export interface Secret {
  readonly key: string;
  readonly ciphertext: string;
}

export function mayHoldCiphertext(value: string | null | undefined): value is string {
  return value?.includes(ARMOUR_START) === true;
}

/** Looser than `isCiphertext`, so that a truncated file is an error, and is not taken for a password. */
export function isArmoured(text: string): boolean {
  return text.trimStart().startsWith(ARMOUR_START);
}

/** The armoured parts of a value. */
export function armouredParts(key: string, value: string | null | undefined): ValuePart[] {
  if (!mayHoldCiphertext(value)) return [];
  if (!isJsonObject(value) && !isJsonList(value)) return isArmoured(value) ? [{ key, text: value }] : [];
  // Only a string that begins with a dash, white space or an escape can be armoured.
  const isWanted = (start: number) => value[start] === '"' && /^[-\\\s]/.test(value.charAt(start + 1));
  return [...jsonMembersOf(key, value, { isWanted })].flatMap(({ key: member, start, end }) => {
    const text: string = JSON.parse(value.slice(start, end));
    return isArmoured(text) ? { key: member, text, span: [start, end] as const } : [];
  });
}

export function secretsInValue(key: string, value: string | null | undefined): Secret[] {
  return armouredParts(key, value).map(({ text }) => ({ key, ciphertext: text }));
}
