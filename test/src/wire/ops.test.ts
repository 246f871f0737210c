import { expect } from 'chai';
import { loginField } from '../../../server/state/command-levels.ts';
import { Policies } from '../../../server/state/policies.ts';
import { schemasAffectedBy, withoutValues } from '../../../server/state/violations.ts';
import { key, prefix, rangeEnd, rangeStart, textPrefix, value } from '../../../src/wire/fields.ts';
import { SINGLE_OPS } from '../../../src/wire/key-ops.ts';
import type { Op, OwnFieldNames } from '../../../src/wire/op-traits.ts';
import { OPS } from '../../../src/wire/ops.ts';

// `npm run check` fails unless the compiler rejects a misspelt field, and a field of another operation.
const misspelt = { set: { ...SINGLE_OPS.set, valueField: 'vaule' } } as const;
const foreign = { ...SINGLE_OPS, add: { ...SINGLE_OPS.add, valueField: 'value' } } as const;
// @ts-expect-error
misspelt satisfies OwnFieldNames<typeof misspelt>;
// @ts-expect-error
foreign satisfies OwnFieldNames<typeof foreign>;

const ROWS = Object.entries<Op>(OPS).map(([op, row]) => ({
  op,
  row,
  fields: Object.entries({ ...row.required, ...row.optional }),
}));
const KEY_CHECKS = new Set<unknown>(
  [key, prefix, textPrefix, rangeStart, rangeEnd].map(({ check }) => check),
);

/** The fields of all operations that hold a key, a prefix or the bound of a range. */
const KEY_FIELDS = ROWS.flatMap(({ op, row, fields }) =>
  fields.filter(([, { check }]) => KEY_CHECKS.has(check)).map(([name]) => ({ op, row, name })),
);

describe('the operation table', () => {
  it('a field that holds a key has a name that permissions, namespaces and feature levels look for', () => {
    expect([...new Set(KEY_FIELDS.map(({ name }) => name))]).to.have.members([
      'key',
      'prefix',
      'to',
      'after',
    ]);
  });

  it('every operation that names keys is namespaced, except those on policies', () => {
    const absolute = KEY_FIELDS.filter(({ row }) => !('isNamespaced' in row && row.isNamespaced));
    expect([...new Set(absolute.map(({ op }) => op))]).to.have.members([
      'set-policy',
      'remove-policy',
      'policies',
      'validate',
    ]);
  });

  it('a write with a value is validated against the schemas, and is rejected while memory is full', () => {
    for (const { op, row, fields } of ROWS) {
      if (row.kind !== 'change') continue;
      if (fields.some(([, { check }]) => check === value.check)) expect(row.writesValue, op).to.equal(true);
      if (row.writesValue) expect(row.retains, op).to.equal('data');
    }
  });

  it('the leader finds the schema of a key for every operation that may store a value', () => {
    const policy = { prefix: '/', schema: '{}' };
    const policies = new Policies().with(policy.prefix, policy);
    for (const { op, row } of ROWS)
      if (row.kind === 'change' && row.writesValue)
        expect(schemasAffectedBy(JSON.parse(row.example), policies), op).to.deep.equal([policy]);
  });

  it('the leader can withhold every value of a write', () => {
    const writes = ROWS.filter(({ row }) => row.right === 'write');
    for (const { op, row, fields } of writes) {
      const valueFields = fields.filter(([, { check }]) => check === value.check);
      const emptied = Object.fromEntries(valueFields.map(([name]) => [name, '']));
      expect(
        withoutValues(JSON.parse(row.example), () => true),
        op,
      ).to.deep.equal(emptied);
    }
  });

  it('no write has a field that the leader adds to its log entry', () => {
    for (const { op, row, fields } of ROWS) {
      if (row.kind !== 'change') continue;
      const added = [loginField(op), 'at', 'epoch', 'who', 'ticket', 'violations'];
      expect(
        fields.filter(([name]) => added.includes(name)),
        op,
      ).to.deep.equal([]);
    }
  });
});
