import { expect } from 'chai';
import { MUTANTS } from '../../sim/mutants/mutants.ts';
import { testMutants } from '../../sim/mutants/mutation-testing.ts';
import { applyPatch, patchedFile } from '../../sim/mutants/variants.ts';
import { full } from '../shared/long.ts';

full.describe('mutants', () => {
  const testByMutant = new Map<string, string>();

  before(async function () {
    this.timeout(1_500_000);
    await testMutants(MUTANTS, { skipsBaseline: true }, ({ mutant, finding }) => {
      if (finding !== undefined) testByMutant.set(mutant.name, finding.property);
    });
  });

  for (const { name, caughtBy } of MUTANTS) {
    const testTitle =
      typeof caughtBy === 'string' ? caughtBy : 'title' in caughtBy ? caughtBy.title : caughtBy.property;
    it(`a mutant is caught: ${name}, by "${testTitle}"`, () => {
      expect(testByMutant.get(name)).to.be.a('string');
    });
  }
});

describe('the patches of mutants', () => {
  it('every mutant can be applied to the current code', () => {
    for (const patch of MUTANTS.flatMap(mutant => [mutant, ...(mutant.morePatches ?? [])]))
      expect(patchedFile(patch)).to.be.a('string');
  });

  it('a patch that matches no location or several is an error', () => {
    const mutant = { file: 'a.js', find: 'x', replace: 'y' };
    expect(applyPatch('a x b', mutant)).to.equal('a y b');
    expect(() => applyPatch('a b', mutant)).to.throw('in a.js, found 0');
    expect(() => applyPatch('x x', mutant)).to.throw('in a.js, found 2');
  });
});
