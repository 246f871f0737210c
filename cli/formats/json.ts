import { visit } from 'jsonc-parser';
import { withFloatTag } from '../../config/document/plain-scalar.ts';
import {
  type ConfigMap,
  type ConfigNode,
  checkDepth,
  DocumentError,
  Literal,
  unquotedValue,
} from '../../config/document/tree.ts';
import { describeJsonFault, lineAt } from '../../src/text/json-fault.ts';
import { type ConfigDocument, type ParseOptions, rejectDuplicate, SettingsError, type Span } from './tree.ts';

/**
 * Parses JSON with the comments and trailing commas that .NET and TypeScript allow. `JSON.parse` would reject those,
 * lose the original spelling of numbers, and hide duplicate keys.
 */
export function parse(text: string, options?: ParseOptions): ConfigDocument[] {
  const values: ConfigNode[] = [];
  const containers: (ConfigNode[] | ConfigMap)[] = [values];
  let name = '';
  /** The comments and trailing commas so far, which must not be reported as the cause of a syntax error. */
  const nonStandardRanges: [offset: number, length: number][] = [];
  let pendingComma: number | undefined;

  function add(node: ConfigNode, lineIndex: number, span?: Span): void {
    const parent = containers.at(-1) ?? values;
    options?.onMember?.(parent, Array.isArray(parent) ? parent.length : name, lineIndex + 1, span);
    if (Array.isArray(parent)) parent.push(node);
    else parent.set(name, node);
    pendingComma = undefined;
  }
  function open(container: ConfigNode[] | ConfigMap, lineIndex: number): void {
    checkDepth(containers.length);
    add(container, lineIndex);
    containers.push(container);
  }
  function close(): void {
    if (pendingComma !== undefined) nonStandardRanges.push([pendingComma, 1]);
    pendingComma = undefined;
    containers.pop();
  }

  visit(
    text,
    {
      onObjectBegin: (_offset, _length, lineIndex) => open(new Map(), lineIndex),
      onArrayBegin: (_offset, _length, lineIndex) => open([], lineIndex),
      onObjectEnd: close,
      onArrayEnd: close,
      onObjectProperty(property, offset) {
        if ((containers.at(-1) as ConfigMap).has(property)) rejectDuplicate(lineAt(text, offset), property);
        name = property;
      },
      onLiteralValue(value, offset, length, lineIndex) {
        add(
          typeof value === 'string' || value === null
            ? value
            : withFloatTag(new Literal(text.substr(offset, length))),
          lineIndex,
          [offset, offset + length],
        );
      },
      onSeparator(character, offset) {
        if (character === ',') pendingComma = offset;
      },
      onComment: (offset, length) => nonStandardRanges.push([offset, length]),
      onError() {
        throw new SettingsError(`invalid JSON${describeJsonFault(blankOut(text, nonStandardRanges))}`);
      },
    },
    { allowTrailingComma: true },
  );
  return values.map(root => ({ line: 1, root }));
}

/** Parses a stored JSON text. Unlike `JSON.parse`, this keeps number spelling and key order, and rejects duplicates. */
export function parseStoredJson(json: string): ConfigNode {
  // Most stored texts are numbers and booleans, which need no parser.
  const scalar = unquotedValue(json);
  if (scalar instanceof Literal) return withFloatTag(scalar);
  try {
    return parse(json)[0]?.root ?? null;
  } catch (error) {
    throw error instanceof SettingsError ? new DocumentError(error.message) : error;
  }
}

/** Replaces ranges with spaces, so that the rest of the text keeps its lines and columns. */
function blankOut(text: string, ranges: readonly [offset: number, length: number][]): string {
  const characters = text.split('');
  for (const [offset, length] of ranges)
    for (let index = offset; index < offset + length; index += 1)
      if (characters[index] !== '\n') characters[index] = ' ';
  return characters.join('');
}
