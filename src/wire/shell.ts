/* Quoting for the commands that messages suggest. People paste them, and somebody else may have chosen a key's name. */
import { escapeInvisible } from './text.ts';

/** zsh expands a leading `=`. */
const PLAIN_WORD = /^(?!=)[\w@%+=:,./-]+$/;
const PLAIN_WINDOWS_WORD = /^(?!@)[\w@+=:,./\\-]+$/;
/** cmd or PowerShell interprets these between double quotes, and the two shells share no escape. */
const UNQUOTABLE_ON_WINDOWS = /["$`%!\u201c-\u201e]/g;

/** Spells a text as one argument, on one line. A character that cannot be quoted on Windows becomes `?` there. */
export function quoteForShell(text: string, isWindows = globalThis.process?.platform === 'win32'): string {
  if ((isWindows ? PLAIN_WINDOWS_WORD : PLAIN_WORD).test(text)) return text;
  if (isWindows)
    return `"${escapeInvisible(text).replace(UNQUOTABLE_ON_WINDOWS, '?').replace(/\\+$/, '$&$&')}"`;
  return `'${[...text].map(spellInSingleQuotes).join('')}'`;
}

function spellInSingleQuotes(character: string): string {
  // Unlike `\'`, double quotes also work at raftline's prompt. fish reads a backslash as an escape even in single quotes.
  if (character === "'" || character === '\\') return `'${JSON.stringify(character)}'`;
  if (escapeInvisible(character) === character) return character;
  const escapes = [...new TextEncoder().encode(character)].map(byte => `\\${byte.toString(8)}`);
  return `'$'${escapes.join('')}''`;
}
