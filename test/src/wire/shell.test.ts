import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { splitWords } from '../../../cli/program/split-words.ts';
import { quoteForShell } from '../../../src/wire/shell.ts';
import { skip } from '../../shared/skip.ts';

const VISIBLE = ['', '/Main Database/x', '$(echo a)', '`echo a`', "it's; echo a!", "\\'", '"*"', '~', '#é'];
const INVISIBLE = ['a\necho b', '\u001b7', 'a\u202eb'];

describe('an argument of a suggested command', () => {
  const lineOf = (words: string[]): string => words.map(word => quoteForShell(word, false)).join(' ');

  for (const [shell, words] of Object.entries({ sh: VISIBLE, bash: [...VISIBLE, ...INVISIBLE] }))
    it(`is one unchanged word in ${shell}`, function () {
      const { error, stdout } = spawnSync(shell, ['-c', `printf '%s|' ${lineOf(words)}`]);
      if (error !== undefined) skip(this, `${shell} is not installed`);
      expect(String(stdout)).to.equal(`${words.join('|')}|`);
    });

  it("is one unchanged word at raftline's prompt", () => {
    expect(splitWords(lineOf(VISIBLE))).to.deep.equal(VISIBLE);
  });

  it('has no invisible characters', () => {
    expect(lineOf(INVISIBLE)).to.match(/^[ -~]+$/);
  });

  it('has no quotes if it needs none', () => {
    expect(lineOf(['/shop/db.password', 'n1=host:7101'])).to.equal('/shop/db.password n1=host:7101');
  });

  it('has nothing that cmd or PowerShell expands on Windows', () => {
    const words = ['C:\\certs', 'a & b\\', '"$(a)%b%'].map(word => quoteForShell(word, true));
    expect(words.join(' ')).to.equal('C:\\certs "a & b\\\\" "??(a)?b?"');
  });
});
