/** The types of the fields in operations.ts. A parsed line can hold any JSON value, so each type has a test. */
import { isObject } from '../wire/json.ts';
import type { Condition } from '../wire/key-ops.ts';
import { LIMITS } from '../wire/request-limits.ts';
import { utf8Bytes } from '../wire/text.ts';

export interface FieldType<Value = unknown> {
  /** Follows "must be" in an error message. */
  readonly description: string;
  readonly test: (input: unknown) => input is Value;
}

export type FieldTypes = Readonly<Record<string, FieldType>>;

/** The values of fields that have passed their tests. */
export type ValuesOf<Types extends FieldTypes> = {
  readonly [Name in keyof Types]: Types[Name] extends FieldType<infer Value> ? Value : never;
};

function fieldType<Value>(description: string, test: (input: unknown) => boolean): FieldType<Value> {
  return { description, test: (input): input is Value => test(input) };
}

const isBetween = (number: number, min: number, max: number) => min <= number && number <= max;

/** A lone surrogate such as "\ud800" is valid JSON, but has no UTF-8 encoding. */
export const string = (min: number, max: number) =>
  fieldType<string>(
    `a well-formed string of ${min} to ${max} bytes`,
    input => typeof input === 'string' && input.isWellFormed() && isBetween(utf8Bytes(input), min, max),
  );

/** `isInteger` also rules out 1e999, which parses to Infinity. */
export const integer = (min: number, max: number = LIMITS.integer) =>
  fieldType<number>(
    `an integer from ${min} to ${max}`,
    input => Number.isInteger(input) && isBetween(input as number, min, max),
  );

export const oneOf = <const Value>(...options: Value[]) =>
  fieldType<Value>(options.join(' or '), input => options.includes(input as Value));

export const key = string(1, LIMITS.key);
export const prefix = string(0, LIMITS.key);
export const value = string(0, LIMITS.value);
export const revision = integer(0);
export const flag = oneOf(true, false);

/** The type of `if`. Validation then checks each condition, and puts a single one into a list. */
export const conditions = fieldType<readonly Condition[]>(
  `a condition, or a list of 1 to ${LIMITS.conditions}`,
  input => isBetween([input].flat().length, 1, LIMITS.conditions) && [input].flat().every(isObject),
);
