/* A document of a file as Spring sees it: a list of properties, in which nesting and dots mean the same. */
import { type ConfigMap, type ConfigNode, checkDepth } from '../../config/document/tree.ts';
import { namesOfPath } from '../../config/engine/properties.ts';
import { type ConfigDocument, rejectLine } from './tree.ts';

/** Aliases can give a small file any number of properties. */
const MAX_PROPERTIES = 200_000;

export interface SpringDocument {
  readonly line: number;
  readonly properties: readonly SpringProperty[];
}

export interface SpringProperty extends ReturnType<typeof namesOfPath> {
  /** The members that lead to it, from the top of its document. */
  readonly steps: readonly Step[];
  /** A list is one value, and so is an empty mapping. */
  readonly value: ConfigNode;
}

export interface Step {
  readonly parent: ConfigMap;
  readonly name: string;
}

/** `hasPathsAsNames` is true for a properties file, whose parser has turned `db.host` into `db/host`. */
export function toSpringDocuments(
  documents: readonly ConfigDocument[],
  hasPathsAsNames: boolean,
): SpringDocument[] {
  let count = 0;
  return documents.map(({ line, root }) => {
    if (!(root instanceof Map)) rejectLine(line, 'starts a document that is not a mapping');
    const properties: SpringProperty[] = [];
    for (const { steps, value } of valuesIn(root, [])) {
      count += 1;
      if (count > MAX_PROPERTIES)
        rejectLine(
          line,
          `starts a document that exceeds the limit of ${MAX_PROPERTIES} values; split the file`,
        );
      const path = steps.flatMap(({ name }) => (hasPathsAsNames ? name.split('/') : name));
      properties.push({ ...namesOfPath(path), steps, value });
    }
    return { line, properties };
  });
}

function* valuesIn(
  parent: ConfigMap,
  outer: readonly Step[],
): Generator<Pick<SpringProperty, 'steps' | 'value'>> {
  for (const [name, value] of parent) {
    const steps = [...outer, { parent, name }];
    checkDepth(steps.length);
    if (value instanceof Map && value.size > 0) yield* valuesIn(value, steps);
    else yield { steps, value };
  }
}
