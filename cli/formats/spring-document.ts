/* A document of a file as Spring sees it: a list of properties, in which nesting and dots mean the same. */
import { type ConfigMap, type ConfigNode, checkDepth, Literal } from '../../config/document/tree.ts';
import { namesOfPath } from '../../config/engine/properties.ts';
import { type ConfigDocument, type Positions, rejectLine } from './tree.ts';

/** Aliases can give a small file any number of properties. */
const MAX_PROPERTIES = 200_000;

export interface SpringDocument {
  readonly line: number;
  readonly properties: readonly SpringProperty[];
}

export interface SpringProperty extends ReturnType<typeof namesOfPath> {
  readonly line: number;
  /** The members that lead to it, from the top of its document. */
  readonly steps: readonly Step[];
  /** A list is one value, and so is an empty mapping. */
  readonly value: ConfigNode;
}

export interface Step {
  readonly parent: ConfigMap;
  readonly name: string;
}

/**
 * `hasPathsAsNames` is true for a properties file, whose parser has turned `db.host` into `db/host`. A property without
 * one of the `positions` gets the line of its document.
 */
export function toSpringDocuments(
  documents: readonly ConfigDocument[],
  hasPathsAsNames: boolean,
  positions?: Positions,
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
      const { parent, name } = steps.at(-1) as Step;
      properties.push({
        ...namesOfPath(path),
        line: positions?.get(parent, name)?.line ?? line,
        steps,
        value,
      });
    }
    return { line, properties };
  });
}

/** The texts of a list's items, or that of a scalar. */
export function textsOf(value: ConfigNode): string[] {
  return (Array.isArray(value) ? value : [value]).flatMap(item =>
    item instanceof Literal ? item.spelling : typeof item === 'string' ? item : [],
  );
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
