/* The keywords that look at one value and have no subschemas. Ajv checks them. */
import type { Ajv2020, ErrorObject, KeywordDefinition, Options, ValidateFunction } from 'ajv/dist/2020.js';
import { isObject } from '../../src/wire/json.ts';
import { canonicalJson, jsonLengthOf } from './canonical-json.ts';
import type { SchemaObject } from './keywords.ts';
import { library, loadAjvParts } from './libraries.ts';
import { CHARACTERS_PER_UNIT, type Meter, type Validation } from './work.ts';

export const ASSERTION_KEYWORDS: ReadonlySet<string> = new Set([
  ...['type', 'enum', 'const', 'format', 'minLength', 'maxLength', 'minItems', 'maxItems', 'uniqueItems'],
  ...['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum', 'multipleOf'],
  ...['required', 'minProperties', 'maxProperties'],
]);

/** The property under which a stand-in carries the real member count. See `stand-in.ts`. */
export const MEMBER_COUNT = Symbol('member count');

/** Compiled assertions, with the sizes that bound their work. */
interface Compiled {
  readonly validate: ValidateFunction;
  readonly work: number;
  /** How often `validate` may list the names of an object. */
  readonly objectScans: number;
}

/** From this length on, Ajv loops over an `enum` or `required` list. Unrolling a long one is slow to compile. */
const MIN_LOOPED_ITEMS = 8;
const WORK_PER_UNIQUE_CHARACTER = 4;
const WORK_PER_COMPILATION = 5_000;
/** The memory of compiled assertions besides their text, as measured. */
const COMPILED_BYTES = 7_000;

/** Compiles the assertions of one schema on first use. Each schema has its own Ajv, which never frees compiled code. */
export class Assertions {
  readonly #meter: Meter;
  readonly #compiled = new Map<SchemaObject, Compiled>();
  /** Compiled assertions by their JSON text, since many subschemas have identical ones. */
  readonly #byText = new Map<string, Compiled>();
  #ajv: Ajv2020 | undefined;

  constructor(meter: Meter) {
    this.#meter = meter;
  }

  /** Must be run before `check`. */
  *load(): Validation<void> {
    yield* loadAjv();
    this.#ajv = createAssertingAjv();
    yield WORK_PER_COMPILATION;
  }

  /** The errors of a value. Throws a `TooExpensiveError`. */
  check(assertions: SchemaObject, value: unknown): readonly ErrorObject[] {
    const { validate, work, objectScans } = this.#compiled.get(assertions) ?? this.#compile(assertions);
    this.#meter.charge(work);
    if (typeof value === 'string') this.#meter.charge(value.length / CHARACTERS_PER_UNIT);
    else if (objectScans > 0 && isObject(value)) this.#meter.charge(objectScans * memberCountOf(value));
    else if (assertions.uniqueItems && Array.isArray(value))
      this.#meter.charge(WORK_PER_UNIQUE_CHARACTER * jsonLengthOf(value));
    // The formats are regular expressions, and some of them backtrack.
    const mayBacktrack = typeof value === 'string' && 'format' in assertions;
    const isValid = mayBacktrack ? this.#meter.runWithTimeout(() => validate(value)) : validate(value);
    const errors = isValid ? [] : (validate.errors ?? []);
    const typeError = errors.find(({ keyword }) => keyword === 'type');
    return typeError === undefined ? errors : [typeError];
  }

  #compile(assertions: SchemaObject): Compiled {
    const text = JSON.stringify(assertions);
    let compiled = this.#byText.get(text);
    if (compiled === undefined) {
      const { minProperties, maxProperties } = assertions;
      this.#meter.charge(WORK_PER_COMPILATION);
      this.#meter.parts.add(COMPILED_BYTES + 2 * text.length, this.#dropCompiled);
      this.#ajv ??= createAssertingAjv();
      compiled = {
        validate: this.#ajv.compile(assertions),
        work: text.length / CHARACTERS_PER_UNIT,
        objectScans:
          objectConstantsOf(assertions).length + Number((minProperties ?? maxProperties) !== undefined),
      };
      this.#byText.set(text, compiled);
    }
    this.#compiled.set(assertions, compiled);
    return compiled;
  }

  readonly #dropCompiled = (): void => {
    this.#compiled.clear();
    this.#byText.clear();
    this.#ajv = undefined;
  };
}

function createAssertingAjv(): Ajv2020 {
  const ajv = createAjv({
    allErrors: true,
    strictSchema: false,
    strictTypes: false,
    meta: false,
    validateSchema: false,
    formats: formats(),
  });
  for (const definition of REPLACED_KEYWORDS)
    ajv.removeKeyword(definition.keyword as string).addKeyword(definition);
  return ajv;
}

export function constantsOf(assertions: SchemaObject = {}): readonly unknown[] {
  return 'const' in assertions ? [assertions.const] : ((assertions.enum ?? []) as unknown[]);
}

export function objectConstantsOf(assertions: SchemaObject): object[] {
  return constantsOf(assertions).filter(isObject);
}

/** Loads Ajv in steps. */
export function* loadAjv(): Validation<void> {
  for (const _ of loadAjvParts()) yield WORK_PER_COMPILATION;
}

export function createAjv(options: Options): Ajv2020 {
  const ajv = library('ajv/dist/2020.js');
  const loops = { loopEnum: MIN_LOOPED_ITEMS, loopRequired: MIN_LOOPED_ITEMS };
  return new ajv.Ajv2020({ ...options, ...loops, ownProperties: true, logger: false });
}

export function isKnownFormat(name: string): boolean {
  return Object.hasOwn(formats(), name);
}

function formats(): typeof import('ajv-formats/dist/formats.js').fullFormats {
  return library('ajv-formats/dist/formats.js').fullFormats;
}

const REPLACED_KEYWORDS: readonly KeywordDefinition[] = [
  // Ajv's own `multipleOf` ignores floating-point error, and so rejects 1234567.89 as a multiple of 0.01.
  {
    keyword: 'multipleOf',
    type: 'number',
    errors: false,
    error: { message: ({ schema }) => `must be multiple of ${schema}` },
    validate: (divisor: number, value: number) => isMultiple(value, divisor),
  },
  // Ajv's own `uniqueItems` compares all pairs of items, which takes quadratic time.
  {
    keyword: 'uniqueItems',
    type: 'array',
    errors: false,
    error: { message: 'must NOT have duplicate items' },
    validate: (isUnique: boolean, items: unknown[]) =>
      !isUnique || new Set(items.map(canonicalJson)).size === items.length,
  },
  // Ajv's own `maxProperties` and `minProperties` need an object that has all the names. `before` keeps their order.
  {
    keyword: 'maxProperties',
    type: 'object',
    before: 'required',
    errors: false,
    error: { message: ({ schema }) => `must NOT have more than ${schema} properties` },
    validate: (max: number, object: object) => memberCountOf(object) <= max,
  },
  {
    keyword: 'minProperties',
    type: 'object',
    before: 'required',
    errors: false,
    error: { message: ({ schema }) => `must NOT have fewer than ${schema} properties` },
    validate: (min: number, object: object) => memberCountOf(object) >= min,
  },
];

function memberCountOf(object: { readonly [MEMBER_COUNT]?: number }): number {
  return object[MEMBER_COUNT] ?? Object.keys(object).length;
}

const MIN_QUOTIENT_TOLERANCE = 1e-9;

/** A decimal fraction has a rounding error, which grows with the quotient. An integer has none. */
function isMultiple(value: number, divisor: number): boolean {
  const quotient = value / divisor;
  const roundingError = Number.isInteger(divisor) ? 0 : 2 * Number.EPSILON * Math.abs(quotient);
  return Math.abs(quotient - Math.round(quotient)) <= Math.max(MIN_QUOTIENT_TOLERANCE, roundingError);
}
