/* What an unquoted value of a file stands for. The schema and the stored value may decide that it is a string. */
import type { Place } from './json-text.ts';
import { allowsType, jsonTypeOf, type Shape } from './shape.ts';
import { AmbiguousLiteral, isBlank, Literal, unquotedValue } from './tree.ts';

/** An unquoted value such as `no` or `0644` whose meaning neither the schema nor the stored value settles. */
export interface Ambiguity {
  readonly literal: AmbiguousLiteral;
  /** The path of its key, and the text of that key. */
  readonly path: string;
  readonly text: string;
  /** Where it is in that text. Empty if it is the whole value. */
  readonly place: Place;
}

/** Whether the schema allows a string, but not the type that the literal has without quotes. */
export function isTextBySchema(literal: Literal, { types }: Shape): boolean {
  if (!types?.has('string')) return false;
  if (isBlank(literal)) return !types.has('null');
  if (literal instanceof AmbiguousLiteral && literal.isWord) return !types.has('boolean');
  // A date is already a string. It stays a literal so that a YAML export leaves it unquoted.
  return !literal.text.startsWith('"') && !allowsType(types, jsonTypeOf(JSON.parse(literal.text)));
}

/** Whether a stored text without a type looks like a number or a boolean, but the schema allows a string too. */
export function isGuessedLiteral(text: string, { types }: Shape): boolean {
  return (
    allowsType(types, 'string') && (unquotedValue(text.trim()) instanceof Literal || isCapitalBoolean(text))
  );
}

/** Whether a text is a boolean as Python and YAML write it, but not JSON. */
export function isCapitalBoolean(text: string): boolean {
  return /^\s*(?:True|TRUE|False|FALSE)\s*$/.test(text);
}

/** The JSON text that a stored list or object has for a literal. Undefined if it has another value in that place. */
export function storedJsonOf({ text, spelling }: Literal, stored: unknown, place: Place): string | undefined {
  const value = place.reduce((parent, name) => (parent as Record<string, unknown> | null)?.[name], stored);
  if (value === spelling) return JSON.stringify(spelling);
  return value === JSON.parse(text) ? text : undefined;
}

/** The error text. It suggests both unambiguous spellings, unless the value is masked. */
export function describeAmbiguity({ literal }: Pick<Ambiguity, 'literal'>, isMasked: boolean): string {
  const { spelling, text, isWord } = literal;
  if (isMasked)
    return 'has an unquoted value that YAML parsers read differently; write true, false or a number without a leading zero, or put it in quotes';
  const typed = isWord ? String(/^(?:yes|on)$/i.test(spelling)) : text;
  return `has an unquoted ${spelling}, which YAML parsers read differently; write ${typed} or "${spelling}"`;
}
