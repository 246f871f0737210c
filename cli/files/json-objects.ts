import { findJsonFault, lineAt } from '../../src/wire/json-fault.ts';
import { UsageError } from '../program/command-spec.ts';

/** An object as text, with the line where it begins. */
export interface JsonObject {
  readonly text: string;
  readonly line: number;
}

/** How a list ends, and the text with it. */
const END_OF_LIST = /^\s*\]\s*$/;

/**
 * Streams the objects of a JSON text, which may be concatenated or in an array. Only one object of at most `maxChars`
 * characters is held in memory. Objects are delimited by their braces, not parsed. `end` matches what follows the last
 * item of an array.
 */
export async function* jsonObjects(
  chunks: AsyncIterable<string>,
  maxChars: number,
  listEnd = END_OF_LIST,
): AsyncGenerator<JsonObject> {
  /** The unconsumed input, its first line number, and how far it has been scanned. */
  let text = '';
  let line = 1;
  let offset = 0;
  let depth = 0;
  let isInString = false;
  /** What must stand before the next object; after the first it is known whether this is a list. */
  let expectedSeparator = /^\s*\[?\s*$/;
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
          const separator = text.slice(0, match.index);
          isList ||= separator.includes('[');
          if (!expectedSeparator.test(separator))
            throwSyntaxError(syntheticPrefix, separator, isList ? '{}]' : '{}', line);
          syntheticPrefix = isList ? '[0' : '0';
          expectedSeparator = isList ? /^\s*,\s*$/ : /^\s*$/;
          line = lineAt(text, match.index) + line - 1;
          text = text.slice(match.index);
          offset = 1;
        }
        depth += 1;
      } else {
        depth -= 1;
        if (depth > 0) continue;
        const object = text.slice(0, offset);
        yield { text: object, line };
        line += lineAt(object, offset) - 1;
        text = text.slice(offset);
        offset = 0;
      }
    }
    if (text.length > maxChars)
      throw new UsageError(
        `import: line ${line} begins an object that is longer than ${maxChars} characters`,
      );
  }
  if (depth > 0) throwSyntaxError('', text, '', line);
  const isEmptyList = !isList && /^\s*\[\s*\]\s*$/.test(text);
  if (!isEmptyList && !(isList ? listEnd : /^\s*$/).test(text))
    throwSyntaxError(syntheticPrefix, text, '', line);
}

/** Says why a part of the text is wrong. `before` and `after` stand for the correct text around it. */
function throwSyntaxError(before: string, part: string, after: string, line: number): never {
  const problem = findJsonFault(before + part + after);
  const errorOffset = problem === undefined ? part.search(/[^\s,[]/) : problem.at - before.length;
  const index = Math.max(0, errorOffset);
  const reason =
    problem === undefined
      ? 'does not fit: only objects with "key" and "value" belong here'
      : `is not JSON: ${problem.why}`;
  throw new UsageError(`import: line ${line + lineAt(part, index) - 1} ${reason}`);
}
