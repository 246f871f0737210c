/*
 * Decides which strings need no quotes in YAML. Parsers disagree: Ruby reads `80,443` as a number and `:8080` as a
 * symbol, and Go reads `0X1F` as 31. These rules are safe for Psych, yaml.v2 and v3, PyYAML and YAML 1.2. They add as
 * few quotes as possible, because any change to a rendered file runs its hook.
 */

/** Ruby matches these with Unicode case folding. PyYAML rejects a bare `=` or `<<` as a value. */
const KEYWORD = /^(?:|~|null|true|false|y|n|yes|no|on|off|oﬀ|[-+]?\.(?:inf|nan)|e[-+]?\d+|=|<<)$/iu;
/** A word or a path. Ruby takes `:word` for a symbol, which is what a file for Ruby means by it. */
const WORD_START = /^(?:[^-+.:\d]|:[a-z_]|:".*"$)/i;
/** A character that cannot occur in a number or a time, as in `512m`, `10.0.0.0/8` or `./logs`. */
const OTHER_CHARACTER = /[^\da-fotxz.,:_+\- ]/i;
const TIME_START = /^-?\d{4}-\d\d?-\d\d?(?:$|[t ]+\d+:\d+:)/i;
/** Patterns that identify a string even though it has only the characters of numbers and times. */
const NO_NUMBER = [
  /\..*\./, // 1.2.3, 10.0.0.1:80
  /^(?![-+]?_*0_*[box]).*(?:[a-dfox]|e$|e.*e)/i, // 7d, 1920x1080, a hash
  /^0b(?:$|.*[2-9a-f])/i, // 0B, a hash that starts like a binary number
  /[tz]/i, // 2T
  /\d-|--/, // 8000-8080, a UUID
  /:(?::|[6-9]\d|\d{3})/, // 8080:80, 2001:470::1
  / /, // 80, 443
];

/** Whether every reader takes a text for a string, provided that the syntax allows it without quotes. */
export function isBareString(text: string): boolean {
  if (KEYWORD.test(text)) return false;
  if (WORD_START.test(text)) return true;
  if (text.startsWith(':')) return false;
  return OTHER_CHARACTER.test(text) || (!TIME_START.test(text) && NO_NUMBER.some(sign => sign.test(text)));
}
