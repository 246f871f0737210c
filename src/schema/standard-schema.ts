import { Document, type DocumentNode } from '../document/document.ts';
import { directoryOutlinedBy, NO_OUTLINES, type OutlineLookup, parseOutline } from '../document/outline.ts';
import { pathOf, shapeAt } from '../document/paths.ts';
import { allowsType } from '../document/shape.ts';
import { escapeInvisible, truncateText } from '../wire/text.ts';
import { Assertions } from './assertions.ts';
import { type BrokenRule, Evaluation, type EvaluationOptions, type Finding } from './evaluator.ts';
import { readSchema } from './reader.ts';
import { SchemaShape } from './schema-shape.ts';
import {
  closureOf,
  inPlaceSubschemasOf,
  newSubschema,
  type Subschema,
  spansKeys,
  typesNamed,
} from './subschema.ts';
import { Meter, type Validation } from './work.ts';

type BrokenKeyRule = BrokenRule & { readonly key?: string };

/** The checks of single keys, which both `StandardSchema` and `LegacySchema` implement. */
export interface KeyRules {
  readonly meter: Meter;
  /** The first rule that a key breaks on its own. */
  checkKey(key: string, text: string, outlines?: OutlineLookup): Validation<BrokenKeyRule | undefined>;
  /** The subschemas that every valid value of a key meets. */
  subschemasOf(key: string): Validation<Subschema[]>;
}

/** What a policy says about its schema. */
export type SchemaOptions = Pick<EvaluationOptions, 'isPartial' | 'isEncrypted'>;

const MAX_REASON_LENGTH = 200;
const WORK_PER_KEY = 30;

/** A JSON Schema for the document of a prefix. */
export class StandardSchema implements KeyRules {
  readonly prefix: string;
  readonly shape: SchemaShape;
  /** Whether it has a rule such as `required`, for which the keys must be validated together. */
  readonly spansKeys: boolean;
  readonly meter = new Meter();
  readonly #assertions = new Assertions(this.meter);
  readonly #root: Subschema;
  readonly #options: SchemaOptions;

  static *load(prefix: string, source: unknown, options: SchemaOptions = {}): Validation<StandardSchema> {
    const schema = new StandardSchema(prefix, (yield* readSchema(source)).root, options);
    yield* schema.#assertions.load();
    return schema;
  }

  private constructor(prefix: string, root: Subschema, options: SchemaOptions) {
    this.#options = options;
    this.prefix = prefix;
    // A prefix is an object, unless its schema says otherwise.
    const asObject = { types: typesNamed(['object']), assertions: { type: 'object' }, allOf: [root] };
    this.#root = root.types === undefined ? { ...newSubschema(), ...asObject } : root;
    this.shape = SchemaShape.of(this.#root, this.meter);
    this.spansKeys = closureOf([root], subschemasForKeys).some(spansKeys);
  }

  newDocument(outlines?: OutlineLookup): Document {
    return new Document(this.prefix, this.shape, outlines);
  }

  /** An outline stands for its object and the nulls in it, so a rule that one of them breaks names another key. */
  *checkKey(key: string, text: string, outlines = NO_OUTLINES): Validation<BrokenKeyRule | undefined> {
    const directory = directoryOutlinedBy(key);
    const outline = directory === undefined ? undefined : parseOutline(text);
    const document = this.newDocument(
      directory === undefined ? outlines : name => (name === directory ? outline : outlines(name)),
    );
    this.meter.charge(WORK_PER_KEY * (1 + (outline?.size ?? 0)));
    document.add(key, text);
    const [finding] = yield* this.#evaluate(document.root, 'key');
    return finding && { ...(outline && { key: finding.node.key }), ...brokenRuleOf(finding) };
  }

  *subschemasOf(key: string): Validation<Subschema[]> {
    const { subschemas } = shapeAt(pathOf(this.prefix, key), this.shape) as SchemaShape;
    yield this.meter.take();
    return subschemas;
  }

  /** The broken rules that span keys. The document must include every key that those rules cover. */
  checkDocument({ root }: Document): Validation<Finding[]> {
    return this.#evaluate(root, 'document');
  }

  /** The number 50 and the string "50" are stored as the same text, so a document is valid if either reading is. */
  *#evaluate(root: DocumentNode, subject: EvaluationOptions['subject']): Validation<Finding[]> {
    const evaluationOf = (reading: EvaluationOptions['reading']) =>
      new Evaluation(this.#assertions, this.meter, { subject, reading, ...this.#options });
    const first = evaluationOf('shape');
    const findings = yield* first.run(this.#root, root);
    if (findings.length === 0 || !first.hasAmbiguousText) return findings;
    const others = yield* evaluationOf('rule').run(this.#root, root);
    return others.length < findings.length ? others : findings;
  }
}

export function brokenRuleOf({ rule, reason }: BrokenRule): BrokenRule {
  return { rule, reason: escapeInvisible(truncateText(reason, MAX_REASON_LENGTH)) };
}

/** The subschemas that may apply to the same object of keys, or to one below it. */
function subschemasForKeys(schema: Subschema): Subschema[] {
  const { types, properties, patternProperties = [], additionalProperties } = schema;
  if (!allowsType(types, 'object')) return [];
  const members = [...(properties?.values() ?? []), ...patternProperties.map(([, child]) => child)];
  return [
    ...inPlaceSubschemasOf(schema),
    ...members,
    ...(additionalProperties === undefined ? [] : [additionalProperties]),
  ];
}
