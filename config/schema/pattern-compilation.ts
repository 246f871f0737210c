/* Estimates what V8 needs to compile a pattern, and rewrites one that would need too much. */

/** Compiling this many can take seconds, and up to 80 MB. */
export const MAX_CAPTURE_RESETS = 500_000;
/** Two bounds for the stack that V8 takes, as measured: by the depth, and by the characters and repetitions. */
const STACK_BYTES_PER_LEVEL = 700;
const STACK_BYTES_PER_CHARACTER = 95;
const STACK_BYTES_PER_REPETITION = 150;
/** The most that the code and the tables of a property such as `\p{L}` took, in a group that V8 unrolls six times. */
const HEAP_BYTES_PER_UNICODE_PROPERTY = 170_000;

const ESCAPE_OR_CLASS = /\\.|\[(?:\\.|[^\]\\])*\]/gs;
const CAPTURE_START = /\((?:\?<[^=!>]+>|(?!\?))/;
const BACKREFERENCE = /\\(\d+|k)/g;
/** The end of a group that V8 may unroll. */
const UNROLLED_GROUP_END = /\)(?=[+{])/;
/** Matches the empty text. V8 does not optimize a pattern of this length (`kRegExpTooLargeToOptimize`). */
const PADDING = `(?:){${'0'.repeat(20 * 1_024)}}`;
/** The start of a group that captures nothing, the end of a repeated group, or any other parenthesis or bar. */
const TOKEN = /\(\?<?[:=!]|\)[*+?{]|[()|]/g;

/** What V8 is to compile, and what that costs. */
export interface Compilation {
  readonly source: string;
  /** A repeated group has code that resets each capture in it. Optimizing can copy that code into each alternative. */
  readonly captureResets: number;
  readonly stackBytes: number;
  /** Only Unicode properties count, since the rest of a pattern takes little. */
  readonly heapBytes: number;
}

/** Rewrites a pattern that repeats too many captures into an equivalent one with less code. */
export function planCompilation(source: string): Compilation {
  const unchanged = compilationOf(source, { isOptimized: true });
  if (unchanged.captureResets <= MAX_CAPTURE_RESETS) return unchanged;
  // One empty capture keeps V8 from unrolling a group, which would multiply its code.
  const reduced = compilationOf(dropUnusedCaptures(source, '())'), { isOptimized: true });
  if (reduced.captureResets <= MAX_CAPTURE_RESETS) return reduced;
  // Without optimization V8 neither unrolls nor copies code, but a search is slower.
  return compilationOf(dropUnusedCaptures(source, ')'), { isOptimized: false });
}

/** Changes nothing up to the last capture that a backreference may mean, so that its number stays. */
function dropUnusedCaptures(source: string, unrolledGroupEnd: string): string {
  const references = Array.from(source.matchAll(BACKREFERENCE), ([, reference]) => reference);
  if (references.includes('k')) return source;
  let capturesToKeep = Math.max(0, ...references.map(Number));
  const syntax = `(${ESCAPE_OR_CLASS.source})|${CAPTURE_START.source}|${UNROLLED_GROUP_END.source}`;
  return source.replace(new RegExp(syntax, 'gs'), (token, skipped: string | undefined) => {
    if (skipped !== undefined) return token;
    if (capturesToKeep === 0) return token === ')' ? unrolledGroupEnd : '(?:';
    if (token !== ')') capturesToKeep -= 1;
    return token;
  });
}

function compilationOf(source: string, { isOptimized }: { isOptimized: boolean }): Compilation {
  const skeleton = source.replace(ESCAPE_OR_CLASS, 'a');
  const groupStarts: { captures: number; alternatives: number }[] = [];
  let [captures, alternatives, repetitions, depth, captureResets] = [0, 0, 0, 0, 0];
  for (const [token] of skeleton.matchAll(TOKEN)) {
    if (token.startsWith('(')) depth = Math.max(depth, groupStarts.push({ captures, alternatives }));
    if (token === '(') captures += 1;
    if (token === '|') alternatives += 1;
    const start = token.startsWith(')') ? groupStarts.pop() : undefined;
    if (start === undefined || token === ')') continue;
    repetitions += 1;
    const copies = isOptimized ? alternatives - start.alternatives + 1 : 1;
    captureResets += (captures - start.captures) * copies;
  }
  const stackBytes = Math.min(
    STACK_BYTES_PER_LEVEL * depth,
    STACK_BYTES_PER_CHARACTER * skeleton.replaceAll('(?:', '(').length +
      STACK_BYTES_PER_REPETITION * Math.min(depth, repetitions),
  );
  const heapBytes = HEAP_BYTES_PER_UNICODE_PROPERTY * countUnicodeProperties(source);
  return { source: isOptimized ? source : source + PADDING, captureResets, stackBytes, heapBytes };
}

export function countUnicodeProperties(source: string): number {
  return source.split(/\\p/i).length - 1;
}
