import { decodeTextFile } from '../../../src/files/text-file.ts';
import { readInput } from '../../program/arguments.ts';
import { UsageError } from '../../program/command-spec.ts';

/** A line `name = value` of a config file. */
export interface ConfigLine {
  readonly name: string;
  readonly value: string;
  /** The value as it was written, with its quotes and its comment. */
  readonly raw: string;
  /** The file and the line, for error messages. */
  readonly location: string;
}

/** The maximum length of a continued line. Each continuation rescans the line, which takes quadratic time. */
const MAX_LINE_CHARS = 16_384;
const IGNORED_LINE = /^\s*(?:[#;].*|\[[^\]]*\]\s*(?:[#;].*)?)?$/;
const SETTING_LINE = /^\s*(?:export\s+)?([\w-]+)\s*=(.*)$/;
/** An odd number of backslashes at the end: the last one is not escaped. */
const LINE_CONTINUATION = /(?<!\\)(?:\\\\)*\\$/;
/** A backslash at the end of a comment is not a line continuation. */
const ENDS_IN_COMMENT = /\s[#;][^'"]*$/;
/** What may follow the quotes around a value. */
const TRAILING_COMMENT = String.raw`\s*(?:[#;].*)?$`;
const SINGLE_QUOTED = new RegExp(`^'([^']*)'${TRAILING_COMMENT}`);
const DOUBLE_QUOTED = new RegExp(String.raw`^"((?:[^"\\]|\\.)*)"${TRAILING_COMMENT}`);
/** Matches an unquoted value, including inner spaces but not trailing ones. */
const UNQUOTED_VALUE = /^(?:\\.|[^\s\\]|\s+(?=[^\s#;]))*/;
/** A Windows drive or UNC path. */
const WINDOWS_PATH = /^(?:[A-Za-z]:|\\\\[\w.-]+)\\(?:\S|\s+(?=[^\s#;]))*/;

/**
 * Reads a file of settings, as people write it for systemd's `EnvironmentFile=`, for a shell, or as INI:
 * - Lines that begin with `#` or `;` are comments. The names of sections, as in `[node]`, have no effect.
 * - After a space, `#` and `;` begin a comment too. In quotes they do not.
 * - Quotes around a value are removed. A backslash escapes the next character, except between single quotes, and
 *   except a letter or a digit outside of quotes.
 * - A backslash at the end of a line continues it on the next.
 * - In a Windows drive or UNC path, backslashes are literal: `C:\data\`.
 *
 * Throws a UsageError with the file name and line number if a line is ambiguous.
 */
export function readConfig(bytes: Uint8Array, path: string): ConfigLine[] {
  const lines = readInput('', path, () => decodeTextFile(bytes, path)).split(/\r\n?|\n/);
  const settings: ConfigLine[] = [];
  for (let index = 0; index < lines.length; index += 1) {
    const location = `${path}, line ${index + 1}`;
    let line = lines[index] ?? '';
    if (IGNORED_LINE.test(line)) continue;
    while (
      LINE_CONTINUATION.test(line) &&
      !ENDS_IN_COMMENT.test(line) &&
      !WINDOWS_PATH.test(rawValueOf(line))
    ) {
      if (line.length > MAX_LINE_CHARS)
        throw new UsageError(
          `${location}: a continued line exceeds the limit of ${MAX_LINE_CHARS} characters`,
        );
      index += 1;
      line = line.slice(0, -1) + (lines[index] ?? '');
    }
    const [, name, rest = ''] = SETTING_LINE.exec(line) ?? [];
    if (name === undefined)
      throw new UsageError(`${location}: expected NAME = VALUE, where NAME is an option`);
    const raw = rest.trim();
    // In `name = # comment`, the value is empty.
    const value = /^\s+[#;]/.test(rest) ? '' : parseValue(raw, location);
    settings.push({ name, value, raw, location });
  }
  return settings;
}

function rawValueOf(line: string): string {
  return SETTING_LINE.exec(line)?.[2]?.trim() ?? '';
}

function parseValue(raw: string, location: string): string {
  const [first = ''] = raw;
  const singleQuoted = SINGLE_QUOTED.exec(raw)?.[1];
  if (singleQuoted !== undefined) return singleQuoted;
  const doubleQuoted = DOUBLE_QUOTED.exec(raw)?.[1];
  if (doubleQuoted !== undefined) return doubleQuoted.replace(/\\(["\\$`])/g, '$1');
  if (`'"`.includes(first) && first !== '')
    throw new UsageError(
      `${location}: enclose the whole value in ${first}, with nothing but a comment after it`,
    );
  if (/[“”„‘’‚]/.test(first)) throw new UsageError(`${location}: ${first} is not a valid quote: use " or '`);
  const [path] = WINDOWS_PATH.exec(raw) ?? [];
  if (path !== undefined) return path;
  const [plain = ''] = UNQUOTED_VALUE.exec(raw) ?? [];
  // A backslash before a letter or a digit stays, as in an INI file: `C:\data` is a directory.
  return plain.replace(/\\([^A-Za-z0-9])/g, '$1');
}
