/* Merges documents by property name, as Spring does, and as `render` merges layers into properties. */
import { markBareName } from '../../config/document/bare-marks.ts';
import { type ConfigMap, isBlank } from '../../config/document/tree.ts';
import {
  describeDroppedItem,
  findDroppedItem,
  findOverriddenInSpring,
  namesOfPath,
} from '../../config/engine/properties.ts';
import { type SpringDocument, type SpringProperty, type Step, textsOf } from './spring-document.ts';
import { rejectLine } from './tree.ts';

/** Reports which member of a document has become a member of the result. A later report replaces an earlier one. */
type CopyListener = (copy: Step, original: Step, document: SpringDocument) => void;

interface SourcedProperty extends SpringProperty {
  readonly document: SpringDocument;
  readonly path: readonly string[];
}

export function mergeAsSpring(documents: readonly SpringDocument[], onCopy: CopyListener): ConfigMap {
  checkAdditiveLists(documents);
  const properties = propertiesInEffect(documents);
  const valueIds = new Set(properties.map(({ path }) => idOf(path)));
  const root: ConfigMap = new Map();
  for (const { document, path, steps, value } of properties) {
    // One document may set the level of a logger, and another the levels of its children. A tree can hold both only if
    // the longer name has dots, as in `shop: INFO` and `shop.db: DEBUG`.
    const depth = path.findIndex((_, index) => valueIds.has(idOf(path.slice(0, index + 1))));
    const copy = (parent: ConfigMap, name: string, original: Step): void => {
      if (original.parent.bareNames?.has(name)) markBareName(parent, name);
      onCopy({ parent, name }, original, document);
    };
    let parent = root;
    for (const step of steps.slice(0, depth)) {
      if (!parent.has(step.name)) parent.set(step.name, new Map());
      copy(parent, step.name, step);
      parent = parent.get(step.name) as ConfigMap;
    }
    const name = depth === path.length - 1 ? (path[depth] as string) : namesOfPath(path.slice(depth)).name;
    parent.set(name, value);
    copy(parent, name, steps.at(-1) as Step);
  }
  return root;
}

/** Throws a `SettingsError` if merging the documents would lose an import or an include. */
export function checkAdditiveLists(documents: readonly SpringDocument[]): void {
  const dropped = findDroppedItem(
    documents.flatMap(({ properties }, index) =>
      properties.map(({ name, line, value }) => ({
        name,
        line,
        texts: textsOf(value),
        source: { key: name, layer: { index } },
      })),
    ),
  );
  if (dropped !== undefined)
    rejectLine(dropped.later.line, describeDroppedItem(dropped.list, `line ${dropped.earlier.line}`));
}

/** Keeps a property that is overridden at the same path, since the override takes its position. */
function propertiesInEffect(documents: readonly SpringDocument[]): SourcedProperty[] {
  const all = documents.flatMap((document, index) =>
    document.properties.map(property => {
      const path = property.steps.map(({ name }) => name);
      return { ...property, document, path, source: { key: idOf(path), layer: { index } } };
    }),
  );
  const overridden = findOverriddenInSpring(all);
  const current = all.filter(property => !overridden.has(property));
  const sectionIds = new Set(
    current.flatMap(({ path }) => path.map((_, length) => idOf(path.slice(0, length)))),
  );
  // A section whose lines are all commented out has no value, and takes nothing from the other documents.
  const isEmptySection = ({ path, value }: SourcedProperty): boolean =>
    (value === null || isBlank(value) || value instanceof Map) && sectionIds.has(idOf(path));
  const ids = new Set(current.filter(property => !isEmptySection(property)).map(({ path }) => idOf(path)));
  return all.filter(({ path }) => ids.has(idOf(path)));
}

function idOf(path: readonly string[]): string {
  return JSON.stringify(path);
}
