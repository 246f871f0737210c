import { expect } from 'chai';
import { MUTANTS } from '../../sim/mutants/mutants.ts';
import { applyPatch, patchedSources } from '../../sim/mutants/variants.ts';

describe('the patches of mutants', () => {
  it('every mutant can be applied to the current code', () => {
    for (const mutant of MUTANTS)
      expect(patchedSources([mutant, ...(mutant.morePatches ?? [])])).to.have.property(mutant.file);
  });

  it('a patch that matches no location or several is an error', () => {
    const mutant = { file: 'a.ts', find: 'x', replace: 'y' };
    expect(applyPatch('a x b', mutant)).to.equal('a y b');
    expect(() => applyPatch('a b', mutant)).to.throw('in a.ts, found 0');
    expect(() => applyPatch('x x', mutant)).to.throw('in a.ts, found 2');
  });
});
