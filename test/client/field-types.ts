/**
 * This file only has to compile. It does not while an operation on keys has a field that the client's types lack, and
 * the error names that field.
 */
import type {
  AddOptions,
  ListOptions,
  RangeOptions,
  ReadOptions,
  RemoveOptions,
  SetOptions,
  TxnOp,
} from '../../client/options.ts';
import type { SESSION_FIELDS } from '../../src/wire/fields.ts';
import type { SINGLE_OPS, SingleOp } from '../../src/wire/key-ops.ts';
import type { FieldsOf } from '../../src/wire/request-fields.ts';

type OpName = keyof typeof SINGLE_OPS;

/** What each method takes: its arguments, its options, and the fields that are left to `request`. */
interface MethodFields {
  get: 'key' | keyof ReadOptions;
  set: 'key' | 'value' | keyof SetOptions | 'large';
  add: 'key' | 'by' | keyof AddOptions;
  remove: 'key' | 'prefix' | 'to' | keyof RemoveOptions;
  list: 'prefix' | keyof ListOptions | 'after' | 'since' | 'before';
  range: 'key' | keyof RangeOptions;
}

type WithoutOption<Op extends OpName> = Exclude<
  keyof FieldsOf<Op>,
  MethodFields[Op] | keyof typeof SESSION_FIELDS | 'forward'
>;

type KeysOfEach<Union> = Union extends unknown ? keyof Union : never;
type NotInTxnOp<Op extends OpName> = Exclude<
  keyof Extract<SingleOp, { op: Op }>,
  KeysOfEach<Extract<TxnOp, { op: Op }>> | (Op extends 'set' ? 'ttl' : never)
>;

type Missing = {
  [Op in OpName]:
    | `${WithoutOption<Op> & string} to the options of client.${Op}`
    | `${NotInTxnOp<Op> & string} to the ${Op} of TxnOp`;
}[OpName];

true satisfies [Missing] extends [never] ? true : `add ${Missing}`;
