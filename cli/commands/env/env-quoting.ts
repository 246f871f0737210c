/*
 * Quotes the value of a variable for shells and for dotenv parsers. There is no dotenv standard, so a quoted value is
 * considered valid if Node.js (`--env-file`), the dotenv package, python-dotenv, Docker Compose and `raftline import`
 * all read it unchanged. These parsers share no escape sequences, so a quoting style is used only if the value needs no escapes in
 * it.
 */

/** zsh expands `=name` to the path of a program, at the start of a value and after a colon. */
const PLAIN_IN_SHELL = /^(?!=|.*:=)[\w@%+=:,./-]*$/;
/** `docker run --env-file` keeps quotes, so a value has none unless it needs them. */
const PLAIN_IN_DOTENV = /^[\p{L}\p{M}\p{N}_@%+=:,./?*!^[\]{}-]*$/u;
/** Docker Compose expands this, except in single quotes. */
const EXPANDED_BY_COMPOSE = /\$[A-Za-z_{$]/;
/** Within single quotes, python-dotenv unescapes `\\`, and a trailing backslash escapes the closing quote. */
const UNSAFE_IN_SINGLE_QUOTES = /['\r]|\\\\|\\$/;
/** Parsers trim an unquoted value and end it at `#`. A trailing backslash after a separator may continue the line. */
const UNSAFE_WITHOUT_QUOTES = /^[\s'"`]|[#\n\r\u2028\u2029]|[\s\x1c-\x1f\x85]$|(?:^|[\s,;=&|])\\$/;

/** Quotes a value for a POSIX shell. Where possible, the result is also valid for dotenv parsers. */
export function quoteShellVariable(value: string): string {
  if (PLAIN_IN_SHELL.test(value)) return value;
  if (value.includes("'") && !/["$`\\]/.test(value)) return `"${value}"`;
  return `'${value.replaceAll("'", "'\\''")}'`;
}

/** Quotes a value for dotenv. Undefined if no quoting works for all parsers. */
export function quoteForDotenv(value: string): string | undefined {
  if (PLAIN_IN_DOTENV.test(value)) return value;
  if (!UNSAFE_IN_SINGLE_QUOTES.test(value)) return `'${value}'`;
  if (EXPANDED_BY_COMPOSE.test(value)) return undefined;
  if (!/["\\\r]/.test(value)) return `"${value}"`;
  return UNSAFE_WITHOUT_QUOTES.test(value) ? undefined : value;
}

/** Whether dotenv parsers may read another value from the result of `quoteShellVariable`. */
export function isMisreadByDotenv(value: string): boolean {
  return UNSAFE_IN_SINGLE_QUOTES.test(value) && quoteShellVariable(value) !== quoteForDotenv(value);
}

/** Whether python-dotenv and others replace a part of the value with a variable, however it is quoted. */
export function hasInterpolation(value: string): boolean {
  return /\$\{[^}]*\}/.test(value);
}
