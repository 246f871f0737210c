/* The keys of a file without types, such as a .env file. Readers guess its types, except where a guess loses text. */
import { textsByPathOf } from './key-texts.ts';
import { directoriesOf } from './outline.ts';
import { OutlineIndex } from './outline-index.ts';
import { parentsOf, shapeAt } from './paths.ts';
import { ANY_SHAPE, readValue, type Shape } from './shape.ts';
import type { ConfigMap } from './tree.ts';

export interface UntypedDestination {
  /** The texts that are stored there now, by path. */
  readonly stored: ReadonlyMap<string, string>;
  /** Whether a JSON object, list or null is a string too. As properties, it would be rendered as other names. */
  readonly keepsJsonAsText: boolean;
}

/** The text to store at each path, including the outlines of the strings. Throws a `DocumentError`. */
export function flattenUntyped(
  file: ConfigMap,
  shape: Shape = ANY_SHAPE,
  { stored, keepsJsonAsText }: UntypedDestination,
): Map<string, string> {
  const texts = textsByPathOf(file);
  const { members: listed, values: storedValues } = new OutlineIndex(stored);
  const parents = new Set([...texts.keys(), ...stored.keys()].flatMap(parentsOf));
  // A listed value hides the keys below it, and an outline replaces a stored value above it. Loggers have both.
  const overlaps = (path: string): boolean =>
    parents.has(path) || parentsOf(path).some(parent => storedValues.has(parent) && !texts.has(parent));
  const strings = new OutlineIndex();
  for (const [path, text] of texts) {
    if (!isChangedByGuess(text, keepsJsonAsText) || shapeAt(path, shape).types !== undefined) continue;
    const member = listed.get(path);
    const directory = directoriesOf(path).at(-1) ?? '';
    if (member !== undefined && member.type !== 'null') strings.members.set(path, member);
    // Beside an outline, the quotes in a name such as `log."com.shop".level` would be taken for data.
    else if (!overlaps(path) && !path.includes('"'))
      strings.members.set(path, { name: path.slice(directory.length), type: 'string', directory });
  }
  return new Map([...texts, ...strings.toTexts()]);
}

/** True for `1.10`, `1234e56` and 21 digits, which a program prints differently once it has parsed them. */
function isChangedByGuess(text: string, keepsJsonAsText: boolean): boolean {
  const value = readValue(text, undefined);
  if (typeof value === 'object') return keepsJsonAsText;
  return String(value) !== text || (Number.isInteger(value) && !Number.isSafeInteger(value));
}
