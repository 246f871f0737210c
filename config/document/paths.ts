import { MAX_NAME_SEGMENTS } from '../../src/wire/limits.ts';
import { directoriesOf, type Member, NO_OUTLINES, type Outline, type OutlineLookup } from './outline.ts';
import { allowsType, type Shape } from './shape.ts';

/** One level of a path. */
export interface PathStep {
  readonly name: string;
  readonly shape: Shape;
  /** The length of the path up to the end of this name. */
  readonly end: number;
  /** The outline of the parent, if it has one. */
  readonly outline?: Outline | undefined;
  /** How this outline lists the member. */
  readonly listed?: Member | undefined;
}

/** Limits the backtracking in `splitPath`, since a path can be split in exponentially many ways. */
const MAX_DEAD_ENDS = 128;

/** The key that holds the document of a prefix if it is stored as one JSON value: `/app` for `/app/`. */
export function rootKeyOf(prefix: string): string {
  return prefix.endsWith('/') ? prefix.slice(0, -1) : prefix;
}

/** The keys at the paths above a key, outermost first: `/a` and `/a/b` are among those of `/a/b/c`. */
export function parentsOf(key: string): string[] {
  return directoriesOf(key).map(rootKeyOf);
}

/** The path of a key with a prefix. Under `/app/` and under `/app`, the key `/app/db` has the path `db`. */
export function pathOf(prefix: string, key: string): string {
  const hasSeparator = !prefix.endsWith('/') && key[prefix.length] === '/';
  return key.slice(prefix.length + (hasSeparator ? 1 : 0));
}

export function endOfSegment(path: string, start: number): number {
  const slash = path.indexOf('/', start);
  return slash === -1 ? path.length : slash;
}

/** Splits the path of a key into names: as the outlines say, and by `splitPath` where they say nothing. */
export function splitKey(prefix: string, key: string, root: Shape, outlines: OutlineLookup): PathStep[] {
  const path = pathOf(prefix, key);
  if (outlines === NO_OUTLINES) return splitPath(path, root);
  const outlineAfter = (end: number) =>
    outlines(end === path.length ? `${key}/` : key.slice(0, key.length - path.length + end + 1));
  const steps: PathStep[] = [];
  /** The remaining steps of the last guess. They apply until an outline is reached. */
  let guessed: PathStep[] = [];
  for (let last = { shape: root, end: -1 }; last.end < path.length; last = steps.at(-1) as PathStep) {
    const start = last.end + 1;
    const outline = outlineAfter(last.end);
    const known = outline && outlinedName(path, start, outline, outlineAfter);
    if (known !== undefined) {
      // Spreading these objects would take a third of the time of a validation.
      const { name, end, listed } = known;
      steps.push({ name, end, listed, shape: last.shape.member(name), outline });
      guessed = [];
      continue;
    }
    if (guessed.length === 0)
      guessed = splitPath(path.slice(start), last.shape).map(step =>
        start === 0 ? step : { ...step, end: start + step.end },
      );
    const step = guessed.shift() as PathStep;
    steps.push(outline === undefined ? step : { ...step, outline });
  }
  return steps;
}

/** The longest name at `start` that an outline lists, or else the next segment if that has an outline of its own. */
function outlinedName(
  path: string,
  start: number,
  outline: Outline,
  outlineAfter: (end: number) => Outline | undefined,
): Omit<PathStep, 'shape'> | undefined {
  let segmentEnd = path.length;
  for (let end = path.length; end > start; end = path.lastIndexOf('/', end - 1)) {
    const member = outline.get(path.slice(start, end));
    if (member !== undefined) return { name: member.name, end, listed: member };
    segmentEnd = end;
  }
  return outlineAfter(segmentEnd) && { name: path.slice(start, segmentEnd), end: segmentEnd };
}

/**
 * Splits a path into names. Each slash separates two names, unless the shape declares a name that contains it, or no
 * other split fits the shape: in a map of strings, `example.com/team` is one name.
 */
export function splitPath(path: string, root: Shape): PathStep[] {
  const nested = splitAtEachSlash(path, root);
  if (nested !== undefined) return nested;
  let deadEnds = 0;
  function search(parent: Shape, start: number): PathStep[] | undefined {
    for (const step of possibleSteps(path, start, parent)) {
      const { types } = step.shape;
      if (step.end === path.length && types?.size !== 0) return [step];
      const mayContinue = step.end < path.length && allowsType(types, 'object');
      const rest = mayContinue ? search(step.shape, step.end + 1) : undefined;
      if (rest !== undefined) return [step, ...rest];
      deadEnds += 1;
      if (deadEnds > MAX_DEAD_ENDS) break;
    }
    return undefined;
  }
  return search(root, 0) ?? firstSplit(path, root);
}

/**
 * The fast path of `splitPath`. Undefined if this split does not fit the shape, or a declared name may contain a slash.
 */
function splitAtEachSlash(path: string, root: Shape): PathStep[] | undefined {
  const steps: PathStep[] = [];
  let last = { shape: root, end: -1 };
  while (last.end < path.length) {
    const start = last.end + 1;
    const end = endOfSegment(path, start);
    const segment = path.slice(start, end);
    const declared = last.shape.declaredName(segment);
    if (declared === undefined && end < path.length && declaresLongerName(path, start, last.shape))
      return undefined;
    const name = declared ?? segment;
    const step = { name, shape: last.shape.member(name), end };
    const { types } = step.shape;
    if (end < path.length ? !allowsType(types, 'object') : types?.size === 0) return undefined;
    steps.push(step);
    last = step;
  }
  return steps;
}

function declaresLongerName(path: string, start: number, parent: Shape): boolean {
  if (parent.hasOnlyPlainNames) return false;
  for (const [text] of leadingNames(path, start)) if (parent.declaredName(text) !== undefined) return true;
  return false;
}

export function shapeAt(path: string, root: Shape): Shape {
  return (splitPath(path, root).at(-1) as PathStep).shape;
}

/** The fallback if no split fits the shape: takes the most likely name at each level. */
function firstSplit(path: string, root: Shape): PathStep[] {
  const steps: PathStep[] = [];
  for (let last = { shape: root, end: -1 }; last.end < path.length;) {
    const [step] = possibleSteps(path, last.end + 1, last.shape);
    steps.push(step as PathStep);
    last = step as PathStep;
  }
  return steps;
}

/** The names that a path may have at `start`, the most likely one first. There is at least one. */
function* possibleSteps(path: string, start: number, parent: Shape): Generator<PathStep> {
  let isDeclared = false;
  for (const [text, end] of leadingNames(path, start)) {
    const name = parent.declaredName(text);
    if (name === undefined) continue;
    isDeclared = true;
    yield { name, shape: parent.member(name), end };
  }
  if (isDeclared) return;
  for (const [text, end] of leadingNames(path, start)) {
    for (const name of [text, `/${text}`]) {
      const shape = parent.member(name);
      // A name with a slash needs a type in the schema. Otherwise `db/port` could pass as one unknown name, and so
      // bypass the rules for `db`.
      if (!name.includes('/') || shape.types !== undefined) yield { name, shape, end };
    }
  }
}

/** Yields the candidate names at `start`: for `a/b/c`, these are `a`, `a/b` and `a/b/c`. */
function* leadingNames(path: string, start: number): Generator<[name: string, end: number]> {
  for (let end = start - 1, count = 0; end < path.length && count < MAX_NAME_SEGMENTS; count += 1) {
    end = endOfSegment(path, end + 1);
    const name = path.slice(start, end);
    if (count === 0 || !(name.startsWith('/') || name.endsWith('/'))) yield [name, end];
  }
}
