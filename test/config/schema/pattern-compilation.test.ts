import { expect } from 'chai';
import { MAX_CAPTURE_RESETS, planCompilation } from '../../../config/schema/pattern-compilation.ts';

describe('the compilation of a pattern with very many repeated captures', () => {
  const CHOICE = `(?:${'(z)|'.repeat(720)}y)*`;

  it('a list of words stays optimized', () => {
    expect(planCompilation(`(?:${'(z)|'.repeat(720)}y)+`).source).to.equal(`(?:${'(?:z)|'.repeat(720)}y())+`);
  });

  it('a backreference to an early group needs no child process', () => {
    const { captureResets } = planCompilation(`^(['"])${'(a'.repeat(1_010)}${')?'.repeat(1_010)}\\1$`);
    expect(captureResets).to.be.at.most(MAX_CAPTURE_RESETS);
  });

  for (const part of [
    String.raw`(?:a)+(a|b)\1`,
    String.raw`(a)+(b)+(a)?\2`,
    String.raw`((a)+b)+\1`,
    String.raw`\2(a)(?<n>b)\2`,
    String.raw`(a)(?<n>a|b)\k<n>`,
    String.raw`[(]?\(?(a|b)\1`,
    String.raw`(a)+\999?b`,
  ])
    it(`${part} keeps its meaning`, () => {
      const texts = ['', 'aa', 'ab', 'aaa', 'aab', 'aba', 'abb', 'abab', 'aabb', 'a99b'];
      const matchesOf = (source: string) => texts.filter(text => new RegExp(source).test(text));
      const expected = matchesOf(`^${part}$`);
      expect(expected).not.to.eql([]);
      expect(matchesOf(planCompilation(`^${part}${CHOICE}$`).source)).to.eql(expected);
    });
});
