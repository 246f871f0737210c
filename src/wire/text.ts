import { isBinaryKey, keyToBytes } from './binary-key.ts';

/** The length of a string in UTF-8 bytes. */
export function utf8Bytes(text: string): number {
  return Buffer.byteLength(text);
}

/** The length of a key in bytes. */
export function keyBytes(key: string): number {
  return isBinaryKey(key) ? keyToBytes(key).length : utf8Bytes(key);
}

/** Whether a prefix ends with a letter or digit rather than a separator. */
export function endsWithName(input: string): boolean {
  return /[\p{L}\p{M}\p{N}]$/u.test(input);
}

/**
 * Whether a string is longer than `maxBytes` in UTF-8. A UTF-16 code unit takes one to three bytes, so the exact count
 * is seldom needed.
 */
export function isLongerThan(text: string, maxBytes: number): boolean {
  if (text.length > maxBytes) return true;
  return text.length * 3 > maxBytes && Buffer.byteLength(text) > maxBytes;
}

/**
 * Shortens a string to `maxLength` characters plus an ellipsis, for an error message. Lone surrogates are replaced,
 * since the message must be valid UTF-8.
 */
export function truncateText(text: string, maxLength = 60): string {
  if (text.length <= maxLength) return text.toWellFormed();
  // `join` copies. A concatenated slice would keep all of `text` alive.
  return [text.slice(0, maxLength).toWellFormed(), '…'].join('');
}

/**
 * Escapes control characters, direction marks and zero-width characters, so that a key printed to a terminal can
 * neither start a new line nor look like another key.
 */
export function escapeInvisible(text: string): string {
  return text.replace(INVISIBLE_CHARACTERS, escapeCharacter);
}

/**
 * Escapes only what would break a line or a field. Joiners and direction marks, which Persian, Hebrew and emoji need,
 * stay as they are.
 */
export function escapeControls(text: string): string {
  return text.replace(/[\p{Cc}\p{Cs}\p{Zl}\p{Zp}]/gu, escapeCharacter);
}

function escapeCharacter(character: string): string {
  const shortEscapes: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };
  const units = Array.from({ length: character.length }, (_, index) => character.charCodeAt(index));
  return shortEscapes[character] ?? units.map(unit => `\\u${unit.toString(16).padStart(4, '0')}`).join('');
}

/** Control and format characters, line separators, and letters that render as blank. */
const INVISIBLE_CHARACTERS = /[\u034f\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}\u115f\u1160\u3164\uffa0]/gu;

/** The start of user input, quoted and on one line, for an error message. */
export function excerpt(text: string, maxLength = 60): string {
  return escapeInvisible(JSON.stringify(truncateText(text, maxLength)));
}

/** How to send another JSON value as a string. An object or a list may hold secrets, so an example stands for it. */
export function quotingAdvice(input: unknown): string {
  if (typeof input !== 'object' || input === null)
    return `put it in quotes, as in "value":"${String(input)}"`;
  const example = Array.isArray(input) ? '["a","b"]' : '{"host":"db"}';
  return `send its JSON text, as in "value":${JSON.stringify(example)}`;
}
