import { expect } from 'chai';
import {
  formatOutline,
  mergeOrders,
  type Outline,
  overrideOrder,
  parseOutline,
  recordedOrderOf,
} from '../../../config/document/outline.ts';

describe('the order in an outline', () => {
  it('survives the text of the outline, also for names that look like integers', () => {
    const names = ['z', '404', '200'];
    const outline: Outline = new Map(
      names.map((name, position) => [name, { name, type: 'string', position }]),
    );
    expect(recordedOrderOf(parseOutline(formatOutline(outline))?.values() ?? [])).to.deep.equal(names);
  });

  it('is not taken from the order of the text', () => {
    expect(recordedOrderOf(parseOutline('{"b":"string","a":"string"}')?.values() ?? [])).to.deep.equal([]);
  });

  for (const [rule, lower, upper, merged] of [
    ['puts a new name before the next common one', 'abz', 'xz', 'abxz'],
    ['puts a new name last if no common one follows', 'abz', 'ax', 'abzx'],
    ['reorders the common names', 'abc', 'ca', 'cba'],
  ] as const)
    it(`of an upper layer ${rule}`, () => {
      expect(mergeOrders([...lower], [...upper]).join('')).to.equal(merged);
    });

  for (const [rule, lower, upper, merged] of [
    ['puts a new name before the next common one', 'abz', 'xz', 'abxz'],
    ['puts a new name last if no common one follows', 'abz', 'ax', 'abzx'],
    ['moves no name past one that it lacks', 'abc', 'ca', 'abc'],
    ['reorders the names between those that it lacks', 'abMcd', 'dxbca', 'xbaMdc'],
    ['decides the order if it has all names', 'abc', 'cxab', 'cxab'],
  ] as const)
    it(`of an override ${rule}`, () => {
      expect(overrideOrder([...lower], [...upper]).join('')).to.equal(merged);
    });
});
