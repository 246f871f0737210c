/** The fields of requests as a client writes them. `ops.ts` has their types once a node has checked them. */
import type { Fields, FieldValue } from './fields.ts';
import type { Condition, KEY_OPS } from './key-ops.ts';
import type { OPS, OpName, RequestOf } from './ops.ts';

/** The fields that a node converts when it checks them, in the forms that it accepts. */
interface ConvertedFields {
  readonly if: Condition | readonly Condition[];
  readonly then: readonly TxnStep[];
  readonly else: readonly TxnStep[];
  readonly nodes: Readonly<Record<string, string>>;
  readonly schema: string | object;
}

type SentValue<Name, Field> = Name extends keyof ConvertedFields ? ConvertedFields[Name] : FieldValue<Field>;

/** An optional field may be undefined, since JSON omits it. */
type SentFields<Row extends { readonly required: Fields; readonly optional: Fields }> = {
  readonly [Name in keyof Row['required']]: SentValue<Name, Row['required'][Name]>;
} & { readonly [Name in keyof Row['optional']]?: SentValue<Name, Row['optional'][Name]> | undefined };

type TxnStep = {
  [Op in keyof typeof KEY_OPS]: { readonly op: Op } & SentFields<(typeof KEY_OPS)[Op]>;
}[keyof typeof KEY_OPS];

/** The fields that the caller of an operation gives. The client adds `op`, `id` and `timeout`. */
export type FieldsOf<Op extends OpName> = {
  [Name in OpName]: SentFields<(typeof OPS)[Name]> & { readonly forward?: boolean | undefined };
}[Op];

/** A whole request, for code that writes its own line. */
export type SentRequest<Op extends OpName> = FieldsOf<Op> & Pick<RequestOf<Op>, 'op' | 'id' | 'timeout'>;

type FieldNameOf<Op> = Op extends OpName ? keyof FieldsOf<Op> : never;

/**
 * `FieldsOf` for a parameter. TypeScript reports an unknown field only in a literal argument. Here it infers `Given`,
 * the names in the argument, and so also finds one that comes from a variable or a spread. That does not reach into a
 * condition or a step, so one that is built apart from the call needs a type annotation.
 */
export type ExactFieldsOf<Op extends OpName, Given extends string> = FieldsOf<Op> & {
  readonly [Name in Given]?: Name extends FieldNameOf<Op> ? unknown : never;
};
