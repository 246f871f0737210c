import type { ErrorObject } from 'ajv/dist/2020.js';
import { isObject, parseJson } from '../wire/json.ts';
import { escapeInvisible, truncateText } from '../wire/text.ts';
import type { CompiledSchema, Compiler } from './compiler.ts';
import { type Schema, SchemaError, subschemasOf } from './dialect.ts';

/** The rule that a value breaks. It never contains the value, which may be a secret. */
export interface BrokenRule {
  /** A keyword of JSON Schema such as `maximum`, or `limit` if the value cannot be validated. */
  readonly rule: string;
  /** Such as `must be <= 500`. */
  readonly reason: string;
}

/** Compiling takes about 1.5 ms for each subschema, and cannot be interrupted. */
const MAX_SUBSCHEMAS_PER_VALUE = 64;
const MAX_REASON_LENGTH = 200;

/* Work is estimated from sizes alone. Its unit is one step of a regular expression, which takes up to 100 ns. */
const WORK_PER_SUBSCHEMA = 4;
const CHARACTERS_PER_UNIT = 16;

/** The schema of one value. It is compiled when it is first needed. */
export class ValueRule {
  readonly schema: Schema;
  /** The JSON types that the schema may accept; undefined if it names none. */
  readonly types: ReadonlySet<string> | undefined;
  readonly #location: string;
  readonly #compiler: Compiler;
  readonly #subschemaCount: number;
  #compiled: CompiledSchema | undefined;

  constructor(schema: Schema, location: string, compiler: Compiler) {
    this.schema = schema;
    this.types = typesOf(schema);
    this.#location = location;
    this.#compiler = compiler;
    this.#subschemaCount = subschemasOf(schema).length;
    if (this.#subschemaCount > MAX_SUBSCHEMAS_PER_VALUE)
      throw new SchemaError(location, `one value can have at most ${MAX_SUBSCHEMAS_PER_VALUE} subschemas`);
  }

  /** Throws a `SchemaError` if the validator rejects the schema. */
  compile(): CompiledSchema {
    this.#compiled ??= this.#compiler.compile(this.schema, this.#location);
    return this.#compiled;
  }

  /** An upper bound on the work of checking a value of this length. */
  workFor(length: number): number {
    const { patternSize, constantsSize, uniqueLists } = this.compile();
    const hasItems = this.types === undefined || this.types.has('array') || this.types.has('object');
    const items = hasItems ? length / 2 : 1;
    // Each item of a list may be compared with each constant, and with each other item.
    const comparisons = items * constantsSize + (uniqueLists * items ** 2) / 2;
    const scans = this.#subschemaCount * (WORK_PER_SUBSCHEMA + items / 2 + length / CHARACTERS_PER_UNIT);
    return Math.ceil(scans + patternSize * length + comparisons / CHARACTERS_PER_UNIT);
  }

  /** Stored values are strings. One counts as JSON if that gives it another type, which the schema may accept. */
  interpret(text: string): unknown {
    if (this.types?.size === 1 && this.types.has('string')) return text;
    const value = parseJson(text);
    const isJson = value !== undefined && typeof value !== 'string';
    return isJson && (this.types?.has(jsonTypeOf(value)) ?? true) ? value : text;
  }

  check(value: unknown): BrokenRule | undefined {
    const { validate } = this.compile();
    return validate(value) ? undefined : brokenRuleOf(validate.errors?.at(-1) as ErrorObject);
  }
}

function brokenRuleOf({ keyword, message = 'is invalid', params, instancePath }: ErrorObject): BrokenRule {
  if (keyword === 'false schema') return { rule: 'false', reason: 'is not allowed' };
  const allowed = params.allowedValues ?? params.allowedValue;
  const reason = [
    instancePath === '' ? '' : `at ${instancePath} `,
    message,
    allowed === undefined ? '' : `: ${JSON.stringify(allowed)}`,
  ];
  return { rule: keyword, reason: escapeInvisible(truncateText(reason.join(''), MAX_REASON_LENGTH)) };
}

/** The JSON types that a schema may accept; undefined if it names none. */
export function typesOf(schema: Schema): ReadonlySet<string> | undefined {
  if (typeof schema === 'boolean') return schema ? undefined : new Set();
  if (schema.type !== undefined)
    return new Set([schema.type].flat().map(type => (type === 'integer' ? 'number' : String(type))));
  if (Array.isArray(schema.enum)) return new Set(schema.enum.map(jsonTypeOf));
  if (Object.hasOwn(schema, 'const')) return new Set([jsonTypeOf(schema.const)]);
  const branches = ((schema.anyOf ?? schema.oneOf ?? [true]) as Schema[]).map(typesOf);
  if (!branches.includes(undefined)) return new Set(branches.flatMap(types => [...(types ?? [])]));
  return ((schema.allOf ?? []) as Schema[]).map(typesOf).find(types => types !== undefined);
}

function jsonTypeOf(value: unknown): string {
  if (isObject(value)) return 'object';
  return value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value;
}
