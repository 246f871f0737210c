/** Which states count as equal. Each rule here is an assumption, and a wrong one would hide histories. */

export const IDS: readonly string[] = ['n1', 'n2', 'n3'];

/**
 * States that differ only in the names of their nodes are equal. These are the six renamings. One rule in the search does
 * depend on names: a removed leader hands over to the first of two equally good successors, so the search may try only one.
 */
export const RENAMINGS: readonly (readonly string[])[] = IDS.flatMap(first => {
  const others = IDS.filter(id => id !== first);
  return [others, others.toReversed()].map(rest => [first, ...rest]);
});

export const IGNORED_FIELDS: ReadonlySet<string> = new Set([
  // References between the chapters, constants, and what follows from other fields.
  ...['_state', '_replication', '_election', '_membership', '_timing', '_termRuns', '_peers', 'nodes'],
  // Timers. A node may time out at any step.
  ...['_electionElapsed', '_electionTimeout', '_backoff', '_ticksSinceLeader'],
  // The numbers of disk batches. Each batch is durable by the end of its step.
  ...['_mark', '_voteMark', '_durableMark'],
  // The numbers of heartbeat rounds, which matter only to reads.
  ...['round', '_round', 'ackedRound'],
]);

/** The fields that a node neither reads in this role, nor keeps when it takes up the role that reads them. */
export const UNUSED_FIELDS: Readonly<Record<string, readonly string[]>> = {
  follower: ['_votes', 'termStartIndex'],
  'pre-candidate': ['termStartIndex'],
  candidate: ['termStartIndex'],
  leader: ['_votes'],
};

/** A text that two values share if they are equal. The nodes appear in it under `names`. */
export function keyOf(value: unknown, unused: readonly string[] = [], names = IDS): string {
  const write = (part: unknown): string => {
    if (typeof part === 'string') return IDS.includes(part) ? `${names[IDS.indexOf(part)]}` : part;
    if (typeof part === 'function' || part === undefined) return '';
    if (typeof part !== 'object' || part === null) return String(part);
    if (part instanceof Map) return `[${[...part].map(pair => pair.map(write).join(':')).sort()}]`;
    // A list of nodes is a set, too.
    if (part instanceof Set || (Array.isArray(part) && IDS.includes(part[0])))
      return `[${[...part].map(write).sort()}]`;
    if (Array.isArray(part)) return `[${part.map(write)}]`;
    const fields: string[] = [];
    for (const name in part)
      if (!IGNORED_FIELDS.has(name) && !unused.includes(name)) fields.push(write(part[name as keyof object]));
    return `{${fields.join()}}`;
  };
  return write(value);
}

/** A value's number under each of the `RENAMINGS`. The first is its own number. */
export type Numbers = readonly number[];

/** Keeps one object for each distinct value, and numbers them from 1. */
export class Interner<Value> {
  readonly #values = new Map<string, Value>();
  readonly #numbers = new Map<string, number>();

  intern(keyUnder: (renaming: number) => string, create: (numbers: Numbers) => Value): Value {
    return getOrCreate(this.#values, keyUnder(0), () =>
      create(
        RENAMINGS.map((_, renaming) =>
          getOrCreate(this.#numbers, keyUnder(renaming), () => this.#numbers.size + 1),
        ),
      ),
    );
  }
}

export function getOrCreate<Key, Value>(map: Map<Key, Value>, key: Key, create: () => Value): Value {
  const known = map.get(key);
  if (known !== undefined) return known;
  const value = create();
  map.set(key, value);
  return value;
}
