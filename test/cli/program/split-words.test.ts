import { expect } from 'chai';
import { quoteWord, splitWords, withoutComment } from '../../../cli/program/split-words.ts';

describe('comments at the prompt', () => {
  it('a # starts a comment only at the beginning of an unquoted word', () => {
    for (const [line, expectedArgs] of [
      ['set /a pg   # note', ['set', '/a', 'pg']],
      ['# nothing', []],
      ['set /a#b c#d', ['set', '/a#b', 'c#d']],
      [`set /a '#x y' # z`, ['set', '/a', '#x y']],
      ['set /a "# \\" q" # z', ['set', '/a', '# " q']],
      [`a'#'b # c`, ['a#b']],
    ] as const) {
      expect(splitWords(line), line).to.deep.equal(expectedArgs);
    }
    expect(splitWords(`get ${quoteWord('#x')}`)).to.deep.equal(['get', '#x']);
    expect(withoutComment('kill n1 # it')).to.equal('kill n1 ');
    expect(() => splitWords('set /a "open # x')).to.throw('unterminated quote');
  });
});
