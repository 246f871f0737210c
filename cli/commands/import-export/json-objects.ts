import { findJsonFault, lineAt } from '../../../src/text/json-fault.ts';
import { LARGE_LIMITS } from '../../../src/wire/limits.ts';
import { UsageError } from '../../program/command-spec.ts';

/** The maximum length of one key's JSON object in the input, with room for whitespace and escapes. */
const MAX_OBJECT_CHARS = LARGE_LIMITS.line;

/** A parsed JSON object. */
export type JsonRecord = Readonly<Record<string, unknown>>;

/** The text of an object, and the line on which it starts. */
export interface JsonObject {
  readonly text: string;
  readonly line: number;
}

/** The closing bracket of a list that ends the input. */
const END_OF_LIST = /^\s*\]\s*$/;

/**
 * Streams the objects of a JSON text, which may be concatenated or in an array. Only one object of at most MAX_OBJECT_CHARS
 * characters is held in memory. Objects are delimited by their braces, not parsed. `listEnd` matches what follows the last
 * item of an array.
 */
export async function* jsonObjects(
  chunks: AsyncIterable<string>,
  listEnd = END_OF_LIST,
): AsyncGenerator<JsonObject> {
  /** The unconsumed input of earlier chunks. It is kept out of `text`, since a search would copy it for each chunk. */
  let scanned = '';
  /** The rest of the unconsumed input. `offset` is how far it has been scanned, and `line` is where `scanned` starts. */
  let text = '';
  let line = 1;
  let offset = 0;
  let depth = 0;
  let isInString = false;
  /**
   * The text that must precede the next object. The text before the first object determines whether the input is a
   * list.
   */
  let expectedSeparator = /^\s*(?:\[\s*)?$/;
  let isList = false;
  /** A stand-in for the preceding text, used to diagnose a syntax error in a fragment. */
  let syntheticPrefix = '';
  for await (const chunk of chunks) {
    text += chunk;
    for (;;) {
      // Outside of objects, only an opening brace matters.
      const delimiters = isInString ? /["\\]/g : depth > 0 ? /["{}]/g : /\{/g;
      delimiters.lastIndex = offset;
      const match = delimiters.exec(text);
      offset = match === null ? text.length : match.index + 1;
      if (match === null) break;
      if (match[0] === '\\') {
        if (offset === text.length) {
          offset -= 1; // the escaped character has not arrived yet
          break;
        }
        offset += 1;
      } else if (match[0] === '"') isInString = !isInString;
      else if (match[0] === '{') {
        if (depth === 0) {
          const separator = scanned + text.slice(0, match.index);
          // An object after the list belongs to the enclosing text, which `listEnd` checks.
          if (isList && listEnd !== END_OF_LIST && /^\s*\]/.test(separator)) continue;
          isList ||= separator.includes('[');
          if (!expectedSeparator.test(separator))
            throwSyntaxError(syntheticPrefix, separator, isList ? '{}]' : '{}', line);
          syntheticPrefix = isList ? '[0' : '0';
          expectedSeparator = isList ? /^\s*,\s*$/ : /^\s*$/;
          line += lineAt(separator, separator.length) - 1;
          scanned = '';
          text = text.slice(match.index);
          offset = 1;
        }
        depth += 1;
      } else {
        depth -= 1;
        if (depth > 0) continue;
        const object = scanned + text.slice(0, offset);
        yield { text: object, line };
        line += lineAt(object, object.length) - 1;
        scanned = '';
        text = text.slice(offset);
        offset = 0;
      }
    }
    scanned += text.slice(0, offset);
    text = text.slice(offset);
    offset = 0;
    if (scanned.length + text.length > MAX_OBJECT_CHARS)
      throw new UsageError(
        `import: line ${line} starts an object that exceeds the limit of ${MAX_OBJECT_CHARS} characters`,
      );
  }
  text = scanned + text;
  if (depth > 0) throwSyntaxError('', text, '', line);
  const isEmptyList = !isList && /^\s*\[\s*\]\s*$/.test(text);
  if (!isEmptyList && !(isList ? listEnd : /^\s*$/).test(text))
    throwSyntaxError(syntheticPrefix, text, '', line);
}

/** Reports the syntax error in a fragment. `before` and `after` stand in for the valid text around it. */
function throwSyntaxError(before: string, part: string, after: string, line: number): never {
  const problem = findJsonFault(before + part + after);
  const errorOffset = problem === undefined ? part.search(/[^\s,[]/) : problem.at - before.length;
  const index = Math.max(0, errorOffset);
  const reason =
    problem === undefined ? 'is not an object with "key" and "value"' : `is not JSON: ${problem.reason}`;
  throw new UsageError(`import: line ${line + lineAt(part, index) - 1} ${reason}`);
}
