/*
 * Prefixes as people type them. `/app` names a folder of keys, as a path does, and `/app/web_` is the beginning of
 * names in one.
 */

/**
 * The prefix of the keys that are meant: after a name comes a slash, so that `/app` does not stand for
 * `/application/db`. A prefix that ends with another character, such as `_` or `:`, stays as it is.
 */
export function keyPrefix(input: string): string {
  return endsWithName(input) ? `${input}/` : input;
}

/** Whether a prefix ends with a name, and not with a character that a name could follow. */
export function endsWithName(input: string): boolean {
  return /[\p{L}\p{M}\p{N}]$/u.test(input);
}

/** The prefix for the keys of a folder. It ends with a slash, except the empty prefix, which means all keys. */
export function directoryPrefix(input: string): string {
  return input === '' || input.endsWith('/') ? input : `${input}/`;
}

/** A key below a prefix. Where both have a slash, there is one. */
export function joinKey(prefix: string, key: string): string {
  const normalised = keyPrefix(prefix);
  return normalised + (normalised.endsWith('/') && key.startsWith('/') ? key.slice(1) : key);
}

/** Whether a prefix contains a name. A prefix such as `/` may come from an empty variable. */
export function containsName(prefix: string): boolean {
  return /[^/\s]/.test(prefix);
}
