/* Checks the text of a schema before it is stored, and says on which line each remark applies. */
import type { Node } from 'jsonc-parser';
import { partitionPoint } from '../../src/collections/partition-point.ts';
import { describeJsonFault } from '../../src/text/json-fault.ts';
import { isObject, parseJson } from '../../src/wire/json.ts';
import { MAX_SCHEMA_BYTES } from '../../src/wire/limits.ts';
import { escapeInvisible, excerpt, isLongerThan, truncateText } from '../../src/wire/text.ts';
import { KEYWORDS, NAMING_KEYWORDS } from './keywords.ts';
import { library } from './libraries.ts';
import { LoadGuard } from './load-guard.ts';
import { type Remark, readSchema } from './reader.ts';
import { type Location, namesOf } from './references.ts';
import type { Validation } from './work.ts';

export interface SchemaReport {
  /** Why the schema is refused, in the order of the text. Each is a line such as `line 4, at /type: …`. */
  readonly problems: readonly string[];
  /** The keywords that have no effect, each once, such as `"x-order" (line 4 and 12 more)`. */
  readonly ignored: readonly string[];
}

/** Limits the nesting of a schema, so that the code that recurses over it cannot overflow the stack. */
const MAX_NESTING_DEPTH = 1_000;
const WORK_PER_VALUE = 10;
const PROSE_KEYWORDS: ReadonlySet<string> = new Set([
  'title',
  'description',
  'markdownDescription',
  '$comment',
]);

/** Throws a `NoRoomError`. */
export function* checkSchemaText(text: string): Validation<SchemaReport> {
  const schema = parseJson(text);
  const refuse = (problem: string) => ({ problems: [problem], ignored: [] });
  if (schema === undefined) return refuse(`it is not valid JSON${describeJsonFault(text)}`);
  if (!isObject(schema)) return refuse('it is not a JSON object');
  if (depthOf(schema) > MAX_NESTING_DEPTH)
    return refuse(`it is nested more than ${MAX_NESTING_DEPTH} levels deep`);
  if (isLongerThan(text, MAX_SCHEMA_BYTES) && isLongerThan(withoutProse(schema), MAX_SCHEMA_BYTES))
    return refuse(
      `it is longer than ${MAX_SCHEMA_BYTES} bytes even without its descriptions; move repeated parts to "$defs"`,
    );
  const { problems, ignored, sources } = yield* readSchema(schema);
  const source = new SourceText(text);
  const repeats = yield* source.findRepeatedRules(schema, sources);
  const located = [...repeats, ...(yield* source.locate(problems))].sort((a, b) => a.line - b.line);
  const ignoredLines = new Map<string, number[]>();
  for (const { text, line } of (yield* source.locate(ignored)).sort((a, b) => a.line - b.line))
    ignoredLines
      .set(text, ignoredLines.get(text) ?? [])
      .get(text)
      ?.push(line);
  return {
    problems: located.map(
      ({ line, pointer, text }) => `line ${line}${pointer === '' ? '' : `, at ${pointer}`}: ${text}`,
    ),
    ignored: [...ignoredLines].map(
      ([text, [line, ...others]]) =>
        `${text} (line ${line}${others.length === 0 ? '' : ` and ${others.length} more`})`,
    ),
  };
}

/** The schema without titles and descriptions, which cost nothing to validate. A property named `title` stays. */
function withoutProse(schema: object): string {
  return JSON.stringify(schema, (name, value) =>
    typeof value === 'string' && PROSE_KEYWORDS.has(name) ? undefined : value,
  );
}

interface LineRemark {
  readonly line: number;
  readonly pointer: string;
  readonly text: string;
}

/** Finds line numbers and duplicate names in valid JSON text. `JSON.parse` reports neither. */
class SourceText {
  readonly #text: string;
  readonly #root: Node;
  readonly #lineStarts: readonly number[];
  readonly #guard = new LoadGuard();
  readonly #children = new Map<Node, ReadonlyMap<string, Node>>();

  constructor(text: string) {
    const { parseTree } = library('jsonc-parser');
    this.#text = text;
    this.#root = parseTree(text) as Node;
    this.#lineStarts = [0, ...[...text.matchAll(/\r\n?|\n/g)].map(({ index }) => index + 1)];
  }

  *locate(remarks: readonly Remark[]): Validation<LineRemark[]> {
    const located: LineRemark[] = [];
    for (const { location, text } of remarks) {
      const names = namesOf(location);
      const node = names.reduce((parent, name) => this.#childrenOf(parent).get(name) ?? parent, this.#root);
      located.push(this.#remarkAt(node, location, text));
      yield WORK_PER_VALUE * names.length;
    }
    return located;
  }

  /** Finds duplicate JSON names where the later one overrides a different rule. Duplicate annotations are harmless. */
  *findRepeatedRules(schema: object, sources: ReadonlySet<unknown>): Validation<LineRemark[]> {
    const found: LineRemark[] = [];
    const pending: [Node, value: unknown, Location | undefined, isNameMap: boolean][] = [
      [this.#root, schema, undefined, false],
    ];
    for (const [node, value, parent, isNameMap] of pending) {
      this.#guard.addPart();
      const children = this.#childrenOf(node);
      const isSchema = sources.has(value);
      for (const [name, child] of entriesOf(node)) {
        this.#guard.addPart();
        const last = children.get(name) as Node;
        const location = { parent, name };
        if (child === last && child.children !== undefined)
          pending.push([
            child,
            Reflect.get(value as object, name),
            location,
            isSchema && NAMING_KEYWORDS.has(name),
          ]);
        const isRule = isNameMap || (isSchema && (KEYWORDS.has(name) || NAMING_KEYWORDS.has(name)));
        if (child !== last && isRule && this.#jsonOf(child) !== this.#jsonOf(last)) {
          const problem = `${excerpt(name)} is repeated, and replaces the one on line ${this.#lineOf(child)}`;
          found.push(this.#remarkAt(last, location, `${problem}; merge the two`));
        }
        yield WORK_PER_VALUE;
      }
    }
    return found;
  }

  #childrenOf(node: Node): ReadonlyMap<string, Node> {
    const children = this.#children.get(node) ?? new Map(entriesOf(node));
    this.#children.set(node, children);
    return children;
  }

  #jsonOf({ offset, length }: Node): string {
    return JSON.stringify(JSON.parse(this.#text.slice(offset, offset + length)));
  }

  #remarkAt(node: Node, location: Location | undefined, text: string): LineRemark {
    const pointer = location === undefined ? '' : `/${namesOf(location).join('/')}`;
    return { line: this.#lineOf(node), pointer: escapeInvisible(truncateText(pointer, 200)), text };
  }

  /** The line of a member is that of its name. */
  #lineOf(node: Node): number {
    const { offset } = node.parent?.type === 'property' ? node.parent : node;
    return partitionPoint(0, this.#lineStarts.length, line => (this.#lineStarts[line] as number) <= offset);
  }
}

function entriesOf({ type, children = [] }: Node): [name: string, value: Node][] {
  if (type === 'array') return children.map((child, index) => [String(index), child]);
  return children.map(({ children: [name, value] = [] }) => [name?.value, value as Node]);
}

function depthOf(root: object): number {
  let depth = 0;
  for (let level = [root]; level.length > 0 && depth <= MAX_NESTING_DEPTH; depth += 1)
    level = level.flatMap(value =>
      Object.values(value).filter(child => typeof child === 'object' && child !== null),
    );
  return depth;
}
