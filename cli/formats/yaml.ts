import {
  Composer,
  type CST,
  type Document,
  type ErrorCode,
  isAlias,
  isMap,
  isPair,
  isScalar,
  Lexer,
  LineCounter,
  type Pair,
  type ParsedNode,
  Parser,
  type Scalar,
  type YAMLError,
} from 'yaml';
import { markBareName } from '../../config/document/bare-marks.ts';
import { isAmbiguous, plainScalar, withFloatTag } from '../../config/document/plain-scalar.ts';
import {
  AmbiguousLiteral,
  type ConfigMap,
  type ConfigNode,
  checkDepth,
  Literal,
} from '../../config/document/tree.ts';
import { encodeBinaryValue } from '../../src/wire/binary-value.ts';
import { decodeBase64 } from './base64.ts';
import { checkHeapLimit, surelyFitsInHeap } from './heap-limit.ts';
import {
  type ConfigDocument,
  hasInvisibleEdge,
  type ParseOptions,
  rejectDuplicate,
  rejectInvisibleSpace,
  rejectLine,
  SettingsError,
  type Span,
} from './tree.ts';

type ParsedPair = Pair<ParsedNode, ParsedNode | null>;

/** The parser's messages for these errors quote the text, which may be a password. */
const UNQUOTED_MESSAGES: Readonly<Partial<Record<ErrorCode, string>>> = {
  TAG_RESOLVE_FAILED: 'Unresolved tag',
  BAD_DQ_ESCAPE: 'Invalid escape sequence',
  BAD_SCALAR_START: 'Plain value cannot start with a special character',
  BAD_DIRECTIVE: 'Invalid directive',
};
/** Matches the source text at the end of other messages, which is removed too, unless it is only a bracket. */
const QUOTED_TOKEN = /(?<=\w): (?!"[\]}]"$).*/s;

/** Hints for common mistakes, because the parser's message names only the violated rule. */
const HINTS: readonly (readonly [rule: RegExp, hint: string])[] = [
  [/^Implicit /, 'write NAME: VALUE, with a space after the colon'],
  [/^Nested mappings /, 'put a value with a colon in quotes, and align the names of each mapping'],
  [
    /^Plain value cannot start |^Unexpected scalar at node end|^Block scalar header /,
    'put the value in quotes',
  ],
  [/^Invalid escape sequence/, 'put a value with backslashes in single quotes'],
  [/^Unresolved tag/, 'put a value that starts with ! in quotes'],
];

/** Standard tags that need no conversion, because values keep their spelling. The failsafe schema lacks them. */
const LITERAL_TAG = /tag:yaml\.org,2002:(?:int|float|bool|null)$/;
const NULL_LITERAL = /^(?:~|null|Null|NULL)$/;
/** `- item` or `name: value` with a no-break space, which YAML reads as a string. */
const ENTRY_WITH_INVISIBLE_SPACE = /^(?:-|[^\s:]+:)(?! )\p{Zs}/u;
/** Merge keys copy entries, so without a limit a small file could fill the heap. */
const MAX_MERGED_ENTRIES = 500_000;
/** Heap used by the parser's syntax tree, measured on a list of one-digit numbers. */
const HEAP_BYTES_PER_TOKEN = 300;
/** The lexer adds tokens without text, such as a mark before each scalar. */
const MAX_TOKENS_PER_CHARACTER = 3;

export function parse(text: string, options?: ParseOptions): ConfigDocument[] {
  checkTokenCount(text);
  const lines = new LineCounter();
  const documents = parseDocuments(text, lines);
  const builder = new TreeBuilder(text, lines, options?.onMember);
  return documents.flatMap(({ contents, range }) => {
    const root = contents === null ? null : builder.buildDocument(contents);
    const isEmpty = root === null || (root instanceof Literal && root.text === '');
    return isEmpty ? [] : [{ line: lines.linePos(range[0]).line, root }];
  });
}

/** Throws a `SettingsError` for the first syntax error or unknown tag. */
function parseDocuments(text: string, lines: LineCounter): Document.Parsed[] {
  // The failsafe schema has only strings; the others would convert numbers, dates and booleans. The library's check
  // for duplicate names and its resolution of aliases take quadratic time, so TreeBuilder does both.
  const composer = new Composer({ schema: 'failsafe', uniqueKeys: false });
  const tokens = untilFirstError(new Parser(lines.addNewLine).parse(text));
  const documents = withoutStackTraces(() => [...composer.compose(tokens)]);
  for (const { errors, warnings } of documents.length === 0 ? [composer.streamInfo()] : documents) {
    const problem = errors[0] ?? warnings.find(({ message }) => !LITERAL_TAG.test(message));
    if (problem !== undefined) throw new SettingsError(describeProblem(problem, lines));
  }
  return documents;
}

function* untilFirstError(tokens: Iterable<CST.Token>): Generator<CST.Token> {
  for (const token of tokens) {
    yield token;
    if (token.type === 'error') return;
  }
}

/**
 * The composer cannot be stopped within a document, and creates an `Error` for each problem in it. Capturing their
 * stack traces would take several times as long as parsing.
 */
function withoutStackTraces<T>(run: () => T): T {
  const { stackTraceLimit } = Error;
  Reflect.set(Error, 'stackTraceLimit', 0); // an assignment would throw under `--frozen-intrinsics`
  try {
    return run();
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  }
}

function checkTokenCount(text: string): void {
  // Counting the tokens takes a quarter of the time of parsing.
  if (surelyFitsInHeap(text.length * MAX_TOKENS_PER_CHARACTER * HEAP_BYTES_PER_TOKEN)) return;
  let bytes = 0;
  for (const _ of new Lexer().lex(text)) bytes += HEAP_BYTES_PER_TOKEN;
  checkHeapLimit(bytes);
}

function describeProblem({ code, message, pos }: YAMLError, lines: LineCounter): string {
  const { line, col } = lines.linePos(pos[0]);
  if (code === 'RESOURCE_EXHAUSTION') return `the nesting depth at line ${line} is too large`;
  const problem = UNQUOTED_MESSAGES[code] ?? message.replace(QUOTED_TOKEN, '');
  const [, hint] = HINTS.find(([rule]) => rule.test(problem)) ?? [];
  return `${problem} at line ${line}, column ${col}${hint === undefined ? '' : `; ${hint}`}`;
}

function spanOf({ range: [start, end] }: ParsedNode): Span {
  return [start, end];
}

/** Converts the parser's nodes, and resolves aliases and merge keys. */
class TreeBuilder {
  readonly #text: string;
  readonly #lines: LineCounter;
  readonly #onMember: ParseOptions['onMember'];
  readonly #anchors = new Map<string, ConfigNode>();
  #mergedEntries = 0;

  constructor(text: string, lines: LineCounter, onMember: ParseOptions['onMember']) {
    this.#text = text;
    this.#lines = lines;
    this.#onMember = onMember;
  }

  buildDocument(contents: ParsedNode): ConfigNode {
    this.#anchors.clear();
    return this.#build(contents, 0);
  }

  #build(node: ParsedNode, depth: number): ConfigNode {
    checkDepth(depth);
    if (isAlias(node)) {
      const target = this.#anchors.get(node.source);
      if (target !== undefined) return target;
      rejectLine(
        this.#lineOf(node),
        'has an alias whose anchor is undefined or contains it; put a value that starts with * in quotes',
      );
    }
    if (node.anchor !== undefined) this.#anchors.delete(node.anchor);
    let result: ConfigNode;
    if (isScalar(node)) result = this.#buildScalar(node);
    else if (isMap(node) || node.tag === 'tag:yaml.org,2002:omap')
      result = this.#buildMap(node.items as ParsedPair[], depth);
    else result = this.#buildList(node.items, depth);
    if (node.anchor !== undefined) this.#anchors.set(node.anchor, result);
    return result;
  }

  #buildScalar(node: Scalar.Parsed): ConfigNode {
    const { source, tag, type } = node;
    if (tag === 'tag:yaml.org,2002:binary') {
      const bytes = decodeBase64(source.replace(/\s/g, ''));
      if (bytes === undefined) rejectLine(this.#lineOf(node), 'has a !!binary value that is not base64');
      return encodeBinaryValue(bytes);
    }
    if (tag === undefined ? type !== 'PLAIN' : !LITERAL_TAG.test(tag)) return source;
    if (
      (hasInvisibleEdge(source.charAt(0)) || ENTRY_WITH_INVISIBLE_SPACE.test(source)) &&
      this.#startsLine(node)
    )
      rejectInvisibleSpace(this.#lineOf(node));
    if (source === '') return new Literal('');
    if (NULL_LITERAL.test(source)) return null;
    const scalar = plainScalar(source);
    if (isAmbiguous(scalar)) return new AmbiguousLiteral(scalar, this.#lineOf(node));
    return tag === undefined ? scalar : withFloatTag(scalar);
  }

  #buildList(items: readonly (ParsedNode | ParsedPair)[], depth: number): ConfigNode[] {
    const list: ConfigNode[] = [];
    for (const item of items) {
      this.#onMember?.(
        list,
        list.length,
        this.#lineOf(isPair(item) ? item.key : item),
        isPair(item) ? undefined : spanOf(item),
      );
      list.push(isPair(item) ? this.#buildMap([item], depth + 1) : this.#build(item, depth + 1));
    }
    return list;
  }

  #buildMap(pairs: readonly ParsedPair[], depth: number): ConfigMap {
    const map: ConfigMap = new Map();
    const ownNames = new Set<string>();
    for (const { key, value } of pairs) {
      const keyNode = this.#build(key, depth + 1);
      const name = isScalar(key) ? key.source : keyNode instanceof Literal ? keyNode.spelling : keyNode;
      // YAML reads the placeholders {NAME} and {{ name }} as mappings.
      if (typeof name !== 'string' || value === null)
        rejectLine(
          this.#lineOf(key),
          'has a mapping entry that is not NAME: VALUE; put a value that starts with { in quotes',
        );
      const isPlain = isScalar(key) && key.type === 'PLAIN';
      if (isPlain && hasInvisibleEdge(name)) rejectInvisibleSpace(this.#lineOf(key));
      const child = this.#build(value, depth + 1);
      if (isPlain && name === '<<') this.#merge(map, child, key);
      else {
        if (ownNames.has(name)) rejectDuplicate(this.#lineOf(key), name);
        ownNames.add(name);
        map.set(name, child);
        map.bareNames?.delete(name);
        if ((isPlain && key.tag === undefined) || typeof keyNode !== 'string') markBareName(map, name);
        this.#onMember?.(map, name, this.#lineOf(key), spanOf(value));
      }
    }
    return map;
  }

  /** Adds the entries that `map` lacks (https://yaml.org/type/merge.html). */
  #merge(map: ConfigMap, sources: ConfigNode, key: ParsedNode): void {
    for (const source of Array.isArray(sources) ? sources : [sources]) {
      if (!(source instanceof Map)) rejectLine(this.#lineOf(key), 'merges a value that is not a mapping');
      this.#mergedEntries += source.size + 1;
      if (this.#mergedEntries > MAX_MERGED_ENTRIES)
        rejectLine(
          this.#lineOf(key),
          `exceeds the limit of ${MAX_MERGED_ENTRIES} merged entries; split the file`,
        );
      for (const name of (source as ConfigMap).bareNames ?? []) if (!map.has(name)) markBareName(map, name);
      for (const [name, child] of source) if (!map.has(name)) map.set(name, child);
    }
  }

  #startsLine({ range: [start] }: ParsedNode): boolean {
    let index = start - 1;
    while (this.#text[index] === ' ') index -= 1;
    return index < 0 || this.#text[index] === '\n';
  }

  #lineOf({ range }: ParsedNode): number {
    return this.#lines.linePos(range[0]).line;
  }
}
