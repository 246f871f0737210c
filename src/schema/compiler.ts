import { createRequire } from 'node:module';
import type { Ajv2020, Options, ValidateFunction } from 'ajv/dist/2020.js';
import { jsonBytesOf } from '../wire/json.ts';
import { escapeInvisible, truncateText } from '../wire/text.ts';
import { type Schema, SchemaError, type SchemaObject, subschemasOf } from './dialect.ts';
import { Pattern } from './pattern.ts';

/** A validator, with the sizes that bound its work. */
export interface CompiledSchema {
  readonly validate: ValidateFunction;
  readonly patternSize: number;
  /** The size of everything that a value may be compared with, such as the items of an `enum`. */
  readonly constantsSize: number;
  readonly uniqueLists: number;
}

const MAX_ERROR_LENGTH = 200;
/** Ajv compares a value with each item of a shorter `enum` in generated code, which takes long to compile. */
const MIN_LOOPED_ITEMS = 8;

/** Checks schemas against the meta-schema. It is shared, since compiling the meta-schema takes long. */
let metaValidator: Ajv2020 | undefined;

/** Compiles the parts of one schema with Ajv. Ajv retains whatever it compiles, so each schema has its own instance. */
export class Compiler {
  #ajv: Ajv2020 | undefined;
  readonly #byText = new Map<string, CompiledSchema>();

  compile(schema: Schema, location: string): CompiledSchema {
    const text = JSON.stringify(schema);
    const compiled = this.#byText.get(text) ?? this.#compileNew(schema, location);
    this.#byText.set(text, compiled);
    return compiled;
  }

  #compileNew(schema: Schema, location: string): CompiledSchema {
    metaValidator ??= createAjv({});
    if (!metaValidator.validateSchema(schema)) {
      const errors = metaValidator.errors?.slice(0, 1);
      const problem = metaValidator.errorsText(errors, { dataVar: '' }).slice(1);
      const allowed: string[] | undefined = errors?.[0]?.params.allowedValues;
      throw schemaError(location, allowed === undefined ? problem : `${problem}: ${allowed.join(', ')}`);
    }
    const subschemas = subschemasOf(schema);
    const sizes = {
      patternSize: sum(subschemas.flatMap(patternsOf).map(source => new Pattern(source, location).size)),
      constantsSize: sum(
        subschemas.flatMap(constantsOf).map(item => (typeof item === 'object' ? jsonBytesOf(item) : 1)),
      ),
      uniqueLists: subschemas.filter(({ uniqueItems }) => uniqueItems === true).length,
    };
    this.#ajv ??= createAjv({
      meta: false,
      validateSchema: false,
      strictTypes: false,
      strictTuples: false,
      allowMatchingProperties: true,
      ownProperties: true,
      // `multipleOf: 0.1` must accept 0.3, although the quotient is not exact.
      multipleOfPrecision: 9,
      loopEnum: MIN_LOOPED_ITEMS,
      loopRequired: MIN_LOOPED_ITEMS,
      code: { regExp: Object.assign((source: string) => new Pattern(source), { code: 'Pattern' }) },
    });
    try {
      return { ...sizes, validate: this.#ajv.compile(schema) };
    } catch (error) {
      throw schemaError(location, (error as Error).message);
    }
  }
}

/** Loading Ajv takes over 100 ms, so a node without schemas never does it. */
function createAjv(options: Options): Ajv2020 {
  const library = createRequire(import.meta.url)('ajv/dist/2020.js') as typeof import('ajv/dist/2020.js');
  return new library.Ajv2020({ ...options, logger: false });
}

function schemaError(location: string, message: string): SchemaError {
  return new SchemaError(location, escapeInvisible(truncateText(message, MAX_ERROR_LENGTH)));
}

function patternsOf({ pattern, patternProperties = {} }: SchemaObject): unknown[] {
  return [...(pattern === undefined ? [] : [pattern]), ...Object.keys(patternProperties as object)];
}

function constantsOf({ enum: items = [], required = [], const: constant }: SchemaObject): unknown[] {
  return [...(items as unknown[]), ...(required as unknown[]), ...(constant === undefined ? [] : [constant])];
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}
