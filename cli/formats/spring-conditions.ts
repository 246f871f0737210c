/* Spring uses a document of a file only if its conditions hold. Merged documents have the conditions of all. */
import { isDeepStrictEqual } from 'node:util';
import type { ConfigMap, ConfigNode } from '../../config/document/tree.ts';

/** Spring Boot called the condition `spring.profiles` before version 2.4. */
const CONDITION = /^spring[./](?:config[./]activate[./]|profiles$)/;

/** The paths of the conditions that the documents do not all share. */
export function findSpreadConditions(documents: readonly ConfigMap[]): string[] {
  if (documents.length < 2) return [];
  const conditions = documents.map(document => new Map(conditionsIn(document, '')));
  return [...new Map(conditions.flatMap(own => [...own]))].flatMap(([path, value]) =>
    conditions.every(own => isDeepStrictEqual(own.get(path), value)) ? [] : path,
  );
}

function* conditionsIn(object: ConfigMap, directory: string): Generator<[path: string, value: ConfigNode]> {
  for (const [name, node] of object) {
    const path = directory + name;
    if (node instanceof Map) yield* conditionsIn(node, `${path}/`);
    else if (CONDITION.test(path)) yield [path, node];
  }
}
