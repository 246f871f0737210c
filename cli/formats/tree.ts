import type { ConfigMap, ConfigNode } from '../../config/document/tree.ts';
import { quoteIfNeeded } from '../program/output.ts';

/* What the parsers of all configuration formats share: their interface, and their errors. */

/** YAML and Spring's properties files can contain several documents. Other formats have one. */
export interface ConfigDocument {
  /** The line on which the document starts. */
  readonly line: number;
  readonly root: ConfigNode;
}

/** The offsets of a value in the parsed text, with its quotes. */
export type Span = readonly [start: number, end: number];

export type Parent = ConfigMap | ConfigNode[];

export interface ParseOptions {
  /** The numbers of the documents to read, starting at 1. Later ones override earlier ones. */
  readonly documents?: readonly number[] | undefined;
  /** The Spring profiles that choose the documents, in place of `documents`. */
  readonly profiles?: readonly string[] | undefined;
  /**
   * Reports the line of a member or a list item, and the span of a scalar. A TOML table or list has neither, nor has a
   * merged YAML entry.
   */
  onMember?(parent: Parent, name: string | number, line: number, span?: Span): void;
  /** Reports something that does not prevent the import, but that the user may not expect. */
  warn(message: string): void;
}

interface Position {
  readonly line: number;
  readonly span: Span | undefined;
}

/** Collects what a parser reports to `onMember`. */
export class Positions {
  readonly #byParent = new Map<Parent, Map<string | number, Position>>();

  readonly add = (parent: Parent, name: string | number, line: number, span?: Span): void => {
    this.#byParent.set(parent, (this.#byParent.get(parent) ?? new Map()).set(name, { line, span }));
  };

  get(parent: Parent, name: string | number): Position | undefined {
    return this.#byParent.get(parent)?.get(name);
  }
}

/** Parses text whose lines end with LF. Throws a SettingsError if it is invalid or ambiguous. */
export type Parser = (text: string, options: ParseOptions) => ConfigDocument[];

/** A file that cannot be converted to settings. The message says where and why, and what to do. */
export class SettingsError extends Error {}

export class InvisibleCharacterError extends SettingsError {}

/** Invisible characters left by copying from a web page or joining files. Parsers do not treat them as white space. */
const INVISIBLE_AT_EDGE = /^(?! )[\p{Zs}\u200b\u2060\ufeff]|(?! )[\p{Zs}\u200b\u2060\ufeff]$/u;

export function hasInvisibleEdge(text: string): boolean {
  return INVISIBLE_AT_EDGE.test(text);
}

/** Returns a function that gives the span of `length` characters at a column. Lines start at 1, and columns at 0. */
export function spanFinderOf(text: string): (line: number, column: number, length: number) => Span {
  let lineStarts: number[] | undefined;
  return (line, column, length) => {
    lineStarts ??= [0, ...Array.from(text.matchAll(/\n/g), ({ index }) => index + 1)];
    const start = (lineStarts[line - 1] as number) + column;
    return [start, start + length];
  };
}

export function rejectLine(line: number, reason: string): never {
  throw new SettingsError(`line ${line} ${reason}`);
}

export function rejectDuplicate(line: number, name: string): never {
  rejectLine(line, `sets ${quoteIfNeeded(name)} again; remove one of the two`);
}

export function rejectInvisibleSpace(line: number): never {
  const reason = 'has an invisible character in place of a space or next to a name; retype it';
  throw new InvisibleCharacterError(`line ${line} ${reason}`);
}

const MAX_LISTED_ITEMS = 5;

export function formatTruncatedList(items: readonly string[]): string {
  const omitted = items.length - MAX_LISTED_ITEMS;
  const listed = items.slice(0, MAX_LISTED_ITEMS).map(quoteIfNeeded).join(', ');
  return omitted > 0 ? `${listed} and ${omitted} more` : listed;
}
