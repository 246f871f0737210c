import { expect } from 'chai';
import { checkConditions, firstFailedTest } from '../../../src/kv/conditions.ts';
import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import { set, storeAfter } from './stores.ts';

describe('the conditions of a write', () => {
  const entry = { value: 'm', create: 5, mod: 5, version: 5, lease: 5 };

  for (const [comparison, expected] of [
    ['=', [false, true, false]],
    ['!=', [true, false, true]],
    ['<', [false, false, true]],
    ['>', [true, false, false]],
  ] as const) {
    it(`"${comparison}" compares each field of an entry with a lower, an equal and a higher operand`, () => {
      const operands = [
        ...['mod', 'create', 'version', 'lease'].map(field => [4, 5, 6].map(n => ({ [field]: n }))),
        ...[false, true].map(bytes => ['l', 'm', 'n'].map(value => ({ value, ...(bytes && { bytes }) }))),
      ];
      for (const tests of operands) {
        const holds = tests.map(test => firstFailedTest({ ...test, is: comparison }, entry) === undefined);
        expect(holds, JSON.stringify(tests)).to.deep.equal(expected);
      }
    });
  }

  it('a binary value is compared as a data URL, unless the condition has "bytes"', () => {
    const binary = { ...entry, value: encodeBinaryValue(Buffer.of(0xff)) };
    expect(firstFailedTest({ value: 'z', is: '>' }, binary)).to.equal('value');
    expect(firstFailedTest({ value: 'z', is: '>', bytes: true }, binary)).to.equal(undefined);
  });

  it('a failed `exists` or `value` on a key names the key and its mod revision', () => {
    const store = storeAfter(set('/a'));
    const rejectionOf = (key: string, test: object) => checkConditions(store, [test], key);
    expect(rejectionOf('/b', { exists: true })).to.deep.include({ details: { key: '/b', mod: 0 } });
    expect(rejectionOf('/a', { value: 'y' })).to.deep.include({ details: { key: '/a', mod: 1 } });
  });
});
