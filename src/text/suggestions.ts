type NameKind = 'option' | 'field' | 'command';

/**
 * Names that users bring from other tools, and what they may mean here. Spelling alone suggests nothing for them, or the
 * wrong thing. Options have no dashes, and a command is also an operation.
 */
const FOREIGN_NAMES: Readonly<Record<NameKind, Readonly<Record<string, readonly string[]>>>> = {
  option: {
    ...Object.fromEntries(
      ['server', 'host', 'port', 'p', 'address', 'endpoint', 'endpoints'].map(name => [
        name,
        ['listen', 'address'],
      ]),
    ),
    'data-dir': ['data'],
    cacert: ['tls-ca'],
  },
  field: { path: ['key', 'prefix'] },
  command: {
    ...Object.fromEntries(
      ['incr', 'incrby', 'increment', 'decr', 'decrby', 'decrement'].map(name => [name, ['add']]),
    ),
    leader: ['status'],
    'get --prefix': ['list --values'],
  },
};

/** What a name from another tool means here. With `candidates`, it is one of those. */
export function foreignMeaning(
  kind: NameKind,
  name: string,
  candidates?: readonly string[],
): string | undefined {
  const names = FOREIGN_NAMES[kind];
  // Redis writes its commands in upper case.
  const known = kind === 'command' ? name.toLowerCase() : name;
  if (!Object.hasOwn(names, known)) return undefined;
  return names[known]?.find(meaning => candidates?.includes(meaning) ?? true);
}

/** The candidate that an unknown name probably stands for, by its meaning or else by its spelling. */
export function suggestName(kind: NameKind, name: string, candidates: readonly string[]): string | undefined {
  return foreignMeaning(kind, name, candidates) ?? closestMatch(name, candidates);
}

/** The candidate that is most similar to a mistyped word; undefined when none is similar enough. */
export function closestMatch(word: string, candidates: Iterable<string>): string | undefined {
  let best: string | undefined;
  let minDistance = Math.max(1, Math.floor(word.length / 3)) + 1;
  if (word.length > 64) return undefined;
  for (const candidate of candidates) {
    const distance = editDistance(word.toLowerCase(), candidate.toLowerCase());
    if (distance < minDistance) {
      minDistance = distance;
      best = candidate;
    }
  }
  return best;
}

/**
 * The node that a mistyped id probably means: the only known id that is one edit away. Single-character ids are never
 * suggested, since a list of the nodes helps more than such a guess.
 */
export function closestNodeId(id: string, knownIds: Iterable<string>): string | undefined {
  const matches = [...knownIds].filter(candidate => candidate.length > 1 && isOneEditApart(id, candidate));
  return matches.length === 1 ? matches[0] : undefined;
}

function isOneEditApart(word: string, other: string): boolean {
  return Math.abs(word.length - other.length) <= 1 && word.length <= 64 && editDistance(word, other) === 1;
}

/** The number of edits (insert, delete, replace, swap of neighbours) between two words: optimal string alignment. */
export function editDistance(a: string, b: string): number {
  let twoRowsUp: number[] = [];
  let previousRow = Array.from({ length: b.length + 1 }, (_, column) => column);
  for (let row = 1; row <= a.length; row += 1) {
    const currentRow = [row];
    for (let column = 1; column <= b.length; column += 1) {
      const isSame = a[row - 1] === b[column - 1];
      let edits = Math.min(
        (previousRow[column] ?? 0) + 1,
        (currentRow[column - 1] ?? 0) + 1,
        (previousRow[column - 1] ?? 0) + (isSame ? 0 : 1),
      );
      if (row > 1 && column > 1 && a[row - 1] === b[column - 2] && a[row - 2] === b[column - 1]) {
        edits = Math.min(edits, (twoRowsUp[column - 2] ?? 0) + 1);
      }
      currentRow.push(edits);
    }
    twoRowsUp = previousRow;
    previousRow = currentRow;
  }
  return previousRow[b.length] ?? 0;
}
