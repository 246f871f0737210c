import { parse as parseDotenv } from 'dotenv';
import type { ConfigMap } from '../../config/document/tree.ts';
import {
  type ConfigDocument,
  formatTruncatedList,
  type ParseOptions,
  rejectDuplicate,
  rejectLine,
  spanFinderOf,
} from './tree.ts';

/** The first line of a setting: its name, the opening quote of its value, and the rest. */
const SETTING = /^\s*(?:export\s+)?([\w.-]+)\s*[=:]\s*(["'`]?)(.*)$/s;
const QUOTED_VALUE = /^(?:'[^']*'|(["`])(?:\\.|[^\\])*?\1)/s;
const BLANK_OR_COMMENT = /^\s*(?:#|$)/;
/** A shell and Docker Compose expand this, except in single quotes. */
const REFERENCE = /\$(?:\{\w|[A-Za-z_])/;
const NOT_A_SETTING = 'is not NAME=value; correct it, or comment it out with #';
/** Matches a leading drive, `.\` or `%VARIABLE%\`. */
const WINDOWS_PATH_START = /(?:^|[;=])(?:[A-Za-z]:|\.\.?|%\w+%)\\/;
const UNKNOWN_ESCAPE = /\\[A-Za-mo-qsv-z]/;
/** Characters that suggest a regular expression or a terminal escape sequence rather than a path. */
const NON_PATH_CHARACTER = /[?<>|^+[]/;

/** Reads values as dotenv does, and rejects syntax that a shell or Docker Compose would read differently. */
export function parse(text: string, options?: ParseOptions): ConfigDocument[] {
  const root: ConfigMap = new Map();
  const namesWithReferences: string[] = [];
  const spanAt = spanFinderOf(text);
  const lines = text.split('\n');
  for (let index = 0; index < lines.length; index += 1) {
    const line = index + 1;
    const firstLine = lines[index] ?? '';
    if (BLANK_OR_COMMENT.test(firstLine)) continue;
    const [, name, quote = '', rest = ''] = SETTING.exec(firstLine) ?? [];
    if (name === undefined) rejectLine(line, NOT_A_SETTING);
    // A quoted value may span lines.
    for (let part = rest; quote && !hasClosingQuote(part, quote); part = lines[index] ?? '') {
      index += 1;
      if (index === lines.length) rejectLine(line, 'has a quote that is not closed; close it');
    }
    const setting = lines.slice(line - 1, index + 1).join('\n');
    // dotenv silently skips invalid syntax, so parse one setting at a time.
    const value = parseDotenv(setting)[name];
    if (value === undefined) rejectLine(line, NOT_A_SETTING);
    if (quote && hasClosingQuote(value, quote))
      rejectLine(line, 'has text after the closing quote; put the whole value in quotes');
    if (quote === '"') checkEscapes(setting, line);
    if (!quote) checkUnquoted(firstLine, lines[index + 1] ?? '', line);
    if (root.has(name)) rejectDuplicate(line, name);
    root.set(name, value);
    if (quote !== "'" && REFERENCE.test(value)) namesWithReferences.push(name);
    const column = firstLine.length - rest.length - quote.length;
    const [spelling = value] = QUOTED_VALUE.exec(setting.slice(column)) ?? [];
    options?.onMember?.(root, name, line, spanAt(line, column, spelling.length));
  }
  if (namesWithReferences.length > 0)
    options?.warn(
      `\${NAME} and $NAME are stored as text, and never expanded; write the value itself, or use single quotes if that text is intended: ${formatTruncatedList(namesWithReferences)}`,
    );
  return [{ line: 1, root }];
}

/** Whether `part` contains an unescaped `quote`. A backslash does not escape a single quote. */
function hasClosingQuote(part: string, quote: string): boolean {
  return (quote === "'" ? part : part.replace(/\\./g, '')).includes(quote);
}

/**
 * Rejects ambiguous escapes in double quotes: dotenv expands only `\n` and `\r`; a shell expands only `\"` and the
 * like.
 */
function checkEscapes(setting: string, line: number): void {
  const [, raw = ''] = /"((?:\\.|[^"\\])*)/s.exec(setting) ?? [];
  const [ambiguous] =
    /\\["$\\]/.exec(raw) ?? (looksLikeWindowsPath(raw) ? /\\[nr](?=\w)/.exec(raw) : null) ?? [];
  if (ambiguous !== undefined)
    rejectLine(
      line,
      `has ${ambiguous} in a value, which parsers read differently; put the value in single quotes`,
    );
  if (raw.includes('\\\n')) rejectContinuation(line);
}

function looksLikeWindowsPath(raw: string): boolean {
  return WINDOWS_PATH_START.test(raw) || (UNKNOWN_ESCAPE.test(raw) && !NON_PATH_CHARACTER.test(raw));
}

function checkUnquoted(content: string, nextLine: string, line: number): void {
  const [beforeComment = ''] = content.split(/\s#/, 1);
  if (beforeComment.includes('#'))
    rejectLine(line, 'has a # in a value, which starts a comment in some parsers; put the value in quotes');
  if (beforeComment !== content || !content.endsWith('\\') || BLANK_OR_COMMENT.test(nextLine)) return;
  // `DIR=C:\data\` or `SEPARATOR=\` before another setting is a complete value, not a continuation.
  const isNextIndented = nextLine.search(/\S/) > content.search(/\S/);
  if (/[\s,;&|]\\$/.test(content) || isNextIndented || /^\s*-/.test(nextLine)) rejectContinuation(line);
}

function rejectContinuation(line: number): never {
  rejectLine(
    line,
    'ends with \\, which continues the line in a shell but not in dotenv; join the lines, or put the value in single quotes',
  );
}
