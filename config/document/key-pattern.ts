/**
 * Whether a pattern matches a key path or one of its parent directories, so that `db` covers `db/password`. `*` stands
 * for any characters, including slashes, and nothing else is special. A leading slash is ignored in both.
 */
export function matchesKeyPattern(pattern: string, path: string): boolean {
  const [wanted = '', actual = ''] = [pattern, path].map(text => text.replace(/^\//, ''));
  const directory = wanted.endsWith('/') ? wanted : `${wanted}/`;
  return matchesWhole(wanted, actual) || matchesWhole(`${directory}*`, actual);
}

/** True if a pattern fails only because of case or a dot, as `*password` does for `DB_PASSWORD`. */
export function missesNarrowly(pattern: string, path: string): boolean {
  const covers = (wanted: string, actual: string) =>
    matchesKeyPattern(wanted, actual) || reachesBelow(wanted, actual);
  const normalise = (text: string) => text.toLowerCase().replaceAll('.', '/');
  return covers(normalise(pattern), normalise(path)) && !covers(pattern, path);
}

/** The part of a pattern before its first wildcard, without a leading slash. */
export function literalStartOf(pattern: string): string {
  return pattern.replace(/^\/|\*.*/gs, '');
}

/** Takes the first occurrence of each literal part, so that no pattern can cause backtracking. */
function matchesWhole(pattern: string, text: string): boolean {
  const [first = '', ...parts] = pattern.split('*');
  const last = parts.pop();
  if (last === undefined) return text === first;
  if (!text.startsWith(first)) return false;
  let position = first.length;
  for (const part of parts) {
    const index = text.indexOf(part, position);
    if (index === -1) return false;
    position = index + part.length;
  }
  return text.length - last.length >= position && text.endsWith(last);
}

/**
 * Whether a pattern names something below a path, as `db/password` does for `db`. Wildcards are not expanded here, or a
 * pattern that starts with one would reach below every path.
 */
export function reachesBelow(pattern: string, path: string): boolean {
  return pattern.replace(/^\//, '').startsWith(`${path.replace(/^\//, '')}/`);
}

/**
 * Whether a pattern ends in the name of a key, as `*token` and `pin` do. `db`, `db/*` and `*token*` may cover others
 * too.
 */
export function endsInNameOf(pattern: string, path: string): boolean {
  return !pattern.endsWith('*') && matchesWhole(pattern.replace(/^\//, ''), path.replace(/^\//, ''));
}
