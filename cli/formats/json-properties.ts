/* Every value of a properties file is text, but readers take a text without a type for JSON if they can. */
import { shapeAt } from '../../src/document/paths.ts';
import { ANY_SHAPE, readValue } from '../../src/document/shape.ts';
import { formatTruncatedList } from './tree.ts';

/** A warning of the objects, lists and nulls, by path. Unlike numbers and booleans, `render` does not write them back. */
export function describeJsonProperties(
  texts: Iterable<[path: string, text: string]>,
  shape = ANY_SHAPE,
): string[] {
  const paths = [...texts]
    .filter(
      ([path, text]) =>
        typeof readValue(text, undefined) === 'object' && shapeAt(path, shape).types === undefined,
    )
    .map(([path]) => path);
  if (paths.length === 0) return [];
  return [
    `render reads a value that is JSON as an object, a list or null, and writes other properties for it; to keep its text, give it the type "string" in the schema: ${formatTruncatedList(paths)}`,
  ];
}
