/*
 * Quotes the value of a variable for shells and for dotenv parsers. There is no dotenv standard, so a spelling counts
 * as dotenv if Node.js (`--env-file`), the dotenv package, python-dotenv and `raftline import` all read it unchanged.
 * They share no escape sequences, so each kind of quoting fits only values that need none.
 */

const PLAIN_VALUE = /^[\w@%+=:,./-]*$/;
/** Within single quotes, python-dotenv unescapes `\\`, and a last backslash escapes the closing quote. */
const UNSAFE_IN_SINGLE_QUOTES = /['\r]|\\\\|\\$/;
/** Without quotes, parsers trim a value and end it at `#`. A last backslash after a separator may continue the line. */
const UNSAFE_WITHOUT_QUOTES = /^[\s'"`]|[#\n\r\u2028\u2029]|[\s\x1c-\x1f\x85]$|(?:^|[\s,;=&|])\\$/;

/** A POSIX shell reads every result unchanged. Where possible, dotenv parsers do too. */
export function quoteForShell(value: string): string {
  if (PLAIN_VALUE.test(value)) return value;
  if (value.includes("'") && !/["$`\\]/.test(value)) return `"${value}"`;
  return `'${value.replaceAll("'", "'\\''")}'`;
}

/** Undefined if no quoting works for all dotenv parsers. Matches `quoteForShell` where possible. */
export function quoteForDotenv(value: string): string | undefined {
  if (PLAIN_VALUE.test(value)) return value;
  if (!UNSAFE_IN_SINGLE_QUOTES.test(value)) return `'${value}'`;
  if (!/["\\\r]/.test(value)) return `"${value}"`;
  return UNSAFE_WITHOUT_QUOTES.test(value) ? undefined : value;
}

/** Whether python-dotenv and others replace a part of the value with a variable, however it is quoted. */
export function hasInterpolation(value: string): boolean {
  return /\$\{[^}]*\}/.test(value);
}
