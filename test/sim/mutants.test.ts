import { expect } from 'chai';
import { MUTANTS } from '../../sim/mutants/mutants.ts';
import { applyPatch, patchedFile } from '../../sim/mutants/variants.ts';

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
