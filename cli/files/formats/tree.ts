import { quoteIfNeeded } from '../../program/output.ts';

/* The tree that the parser of each configuration format produces, and the errors that they share. */

/** An unquoted number or boolean, in its original spelling. A YAML key without a value has empty text. */
export class Literal {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

/** YAML aliases share nodes, so a tree is never modified once it is built. */
export type ConfigNode = string | Literal | null | ConfigNode[] | ConfigMap;
export type ConfigMap = Map<string, ConfigNode>;

/** YAML and Spring's properties files can contain several documents. Other formats have one. */
export interface ConfigDocument {
  /** The line on which the document starts. */
  readonly line: number;
  readonly root: ConfigNode;
}

export interface ParseOptions {
  /** The numbers of the documents to read, starting at 1. Later ones override earlier ones. */
  readonly documents?: readonly number[] | undefined;
  /** Reports something that does not prevent the import, but that the user may not expect. */
  warn(message: string): void;
}

/** Parses text whose lines end with LF. Throws a SettingsError if it is invalid or ambiguous. */
export type Parser = (text: string, options: ParseOptions) => ConfigDocument[];

/** A file that cannot be converted to settings. The message says where and why, and what to do. */
export class SettingsError extends Error {}

const MAX_NESTING_DEPTH = 128;
const JSON_LITERAL = /^(?:true|false|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?)$/;

/** Copying from a web page or joining files leaves these characters, which parsers do not treat as white space. */
const INVISIBLE_AT_EDGE = /^(?! )[\p{Zs}\u200b\u2060\ufeff]|(?! )[\p{Zs}\u200b\u2060\ufeff]$/u;

/** The node for an unquoted value. Anything that is not a JSON literal, such as `007`, is a string. */
export function unquotedValue(text: string): string | Literal {
  return JSON_LITERAL.test(text) ? new Literal(text) : text;
}

export function checkDepth(depth: number): void {
  if (depth > MAX_NESTING_DEPTH)
    throw new SettingsError(`the nesting depth exceeds the limit of ${MAX_NESTING_DEPTH}`);
}

export function hasInvisibleEdge(text: string): boolean {
  return INVISIBLE_AT_EDGE.test(text);
}

export function rejectLine(line: number, reason: string): never {
  throw new SettingsError(`line ${line} ${reason}`);
}

export function rejectDuplicate(line: number, name: string): never {
  rejectLine(line, `sets ${quoteIfNeeded(name)} again; remove one of the two`);
}

export function rejectInvisibleSpace(line: number): never {
  rejectLine(line, 'has an invisible character in place of a space or next to a name; retype it');
}
