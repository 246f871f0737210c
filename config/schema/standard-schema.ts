import { escapeInvisible, truncateText } from '../../src/wire/text.ts';
import { Document } from '../document/document.ts';
import { directoryOutlinedBy, NO_OUTLINES, type OutlineLookup, parseOutline } from '../document/outline.ts';
import { allowsType } from '../document/shape.ts';
import { Assertions } from './assertions.ts';
import {
  type BrokenRule,
  Evaluation,
  type EvaluationOptions,
  type Finding,
  type FindingList,
} from './evaluator.ts';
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
import type { ValueNode } from './value-node.ts';
import { Meter, type Validation } from './work.ts';

type BrokenKeyRule = BrokenRule & { readonly key?: string };

/** The checks of single keys, which both `StandardSchema` and `LegacySchema` implement. */
export interface KeyRules {
  readonly meter: Meter;
  /** The first rule that a key breaks on its own. */
  checkKey(key: string, text: string, outlines?: OutlineLookup): Validation<BrokenKeyRule | undefined>;
  /** The subschemas that every valid integer at a key meets. */
  subschemasOfCounter(key: string): Validation<Subschema[]>;
}

export type SchemaOptions = Pick<EvaluationOptions, 'isPartial' | 'isEncrypted'>;

/** The findings of a document, and the reading of its texts that gives them. */
export interface Evaluated<List extends FindingList> {
  readonly findings: List;
  readonly reading: EvaluationOptions['reading'];
}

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

  /** For an outline, this checks the object and the nulls that it lists, so the broken rule may name another key. */
  *checkKey(key: string, text: string, outlines = NO_OUTLINES): Validation<BrokenKeyRule | undefined> {
    const directory = directoryOutlinedBy(key);
    const outline = directory === undefined ? undefined : parseOutline(text);
    const document = new Document(
      this.prefix,
      this.shape,
      directory === undefined ? outlines : name => (name === directory ? outline : outlines(name)),
    );
    this.meter.charge(WORK_PER_KEY * (1 + (outline?.size ?? 0)));
    document.add(key, text);
    const { findings } = yield* this.#evaluate(document.root, 'key', (): Finding[] => []);
    const [finding] = findings;
    return finding && { ...(outline && { key: finding.node.key }), ...brokenRuleOf(finding) };
  }

  *subschemasOfCounter(key: string): Validation<Subschema[]> {
    const document = new Document(this.prefix, this.shape);
    if (!document.wouldInclude(key, '0')) return [];
    const { subschemas } = document.nodeAt(key).shape as SchemaShape;
    yield this.meter.take();
    return subschemas;
  }

  /** The broken rules that span keys. The document must include every key that those rules cover. */
  checkDocument<List extends FindingList>(root: ValueNode, newList: () => List): Validation<Evaluated<List>> {
    return this.#evaluate(root, 'document', newList);
  }

  /** Produces the findings of `checkDocument` again, until `isEnough`. That work has been charged already. */
  *repeatFindings(
    root: ValueNode,
    { findings, reading }: Evaluated<FindingList>,
    isEnough: () => boolean,
  ): Validation<void> {
    yield this.meter.take();
    for (const _ of this.#newEvaluation('document', reading).run(this.#root, root, findings)) {
      if (isEnough()) break;
      yield 0;
    }
    this.meter.take();
  }

  /** The number 50 and the string "50" are stored as the same text, so a document is valid if either reading is. */
  *#evaluate<List extends FindingList>(
    root: ValueNode,
    subject: EvaluationOptions['subject'],
    newList: () => List,
  ): Validation<Evaluated<List>> {
    const findings = newList();
    // Reuse the variable, so that the first evaluation can be garbage-collected while the second runs.
    let evaluation = this.#newEvaluation(subject, 'shape');
    yield* evaluation.run(this.#root, root, findings);
    if (findings.length === 0 || !evaluation.hasAmbiguousText) return { findings, reading: 'shape' };
    const others = newList();
    evaluation = this.#newEvaluation(subject, 'rule');
    yield* evaluation.run(this.#root, root, others);
    return others.length < findings.length
      ? { findings: others, reading: 'rule' }
      : { findings, reading: 'shape' };
  }

  #newEvaluation(subject: EvaluationOptions['subject'], reading: EvaluationOptions['reading']): Evaluation {
    return new Evaluation(this.#assertions, this.meter, { subject, reading, ...this.#options });
  }
}

export function brokenRuleOf({ rule, reason }: BrokenRule): BrokenRule {
  const text = escapeInvisible(truncateText(reason, MAX_REASON_LENGTH));
  // A slice would keep the whole reason alive, which may name members of any length.
  return { rule, reason: reason.length > MAX_REASON_LENGTH ? structuredClone(text) : text };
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
