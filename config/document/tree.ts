/* The syntax tree of a configuration file. It preserves the order of names and the spelling of numbers. */

/** An unquoted value, such as a number or a boolean. A YAML key without a value has empty text. */
export class Literal {
  /** The value as JSON, with the digits that were written. */
  readonly text: string;
  /** As it was written, which may be `True` or `0x1F` in YAML. */
  readonly spelling: string;

  constructor(text: string, spelling = text) {
    this.text = text;
    this.spelling = spelling;
  }
}

/**
 * A value with a definite type that YAML 1.1 would misread, so that a YAML export must tag or quote it. Examples are
 * `1e-05` from JSON, TOML or `!!float`, and the TOML time `17:45:00`.
 */
export class StrictLiteral extends Literal {}

/**
 * An unquoted `yes`, `no`, `on` or `off`, or an integer with a leading zero. YAML 1.1 and 1.2 read these differently.
 */
export class AmbiguousLiteral extends Literal {
  readonly line: number;

  constructor({ text, spelling }: Literal, line: number) {
    super(text, spelling);
    this.line = line;
  }

  get isWord(): boolean {
    return this.text.startsWith('"');
  }
}

/** YAML aliases share nodes, so a tree is never modified once it is built. */
export type ConfigNode = string | Literal | null | ConfigNode[] | ConfigMap;
export interface ConfigMap extends Map<string, ConfigNode> {
  /** The names that have no quotes in YAML, although a reader may then take them for another type, as `404` or `on`. */
  bareNames?: Set<string>;
}

/** A document that cannot be stored as keys. The message says why, and what to do. */
export class DocumentError extends Error {
  /** The path that the error is about, if any. The message is then worded to follow it, as in "is defined twice". */
  readonly path: string | undefined;

  constructor(message: string, path?: string) {
    super(message);
    this.path = path;
  }
}

const MAX_NESTING_DEPTH = 128;
const JSON_LITERAL = /^(?:true|false|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?)$/;

/** The node for an unquoted value. Anything that is not a JSON literal, such as `007`, is a string. */
export function unquotedValue(text: string): string | Literal {
  return JSON_LITERAL.test(text) ? new Literal(text) : text;
}

export function checkDepth(depth: number): void {
  if (depth > MAX_NESTING_DEPTH)
    throw new DocumentError(`the nesting depth exceeds the limit of ${MAX_NESTING_DEPTH}`);
}

/** The tree of a parsed JSON value. Throws a `DocumentError` if it is nested too deeply. */
export function treeOf(value: unknown, depth = 0): ConfigNode {
  checkDepth(depth);
  if (value === null || typeof value === 'string') return value;
  if (typeof value !== 'object') return new Literal(String(value));
  if (Array.isArray(value)) return value.map(item => treeOf(item, depth + 1));
  return new Map(Object.entries(value).map(([name, member]) => [name, treeOf(member, depth + 1)]));
}

/** Parses valid JSON. Throws a `DocumentError` if it cannot be a tree. */
export type JsonParser = (json: string) => ConfigNode;

/** Loses the spelling of numbers, which the parser of the command line keeps. */
export const parsePlainJson: JsonParser = json => treeOf(JSON.parse(json));

/** Whether a node is a YAML name without a value. */
export function isBlank(node: ConfigNode): boolean {
  return node instanceof Literal && node.text === '';
}

export function unlessTooComplex<Result>(convert: () => Result): Result | undefined {
  try {
    return convert();
  } catch (error) {
    if (error instanceof DocumentError) return undefined;
    throw error;
  }
}
