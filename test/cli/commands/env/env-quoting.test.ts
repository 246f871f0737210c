import { spawnSync } from 'node:child_process';
import { parseEnv } from 'node:util';
import { expect } from 'chai';
import { parse } from 'dotenv';
import {
  isMisreadByDotenv,
  quoteForDotenv,
  quoteShellVariable,
} from '../../../../cli/commands/env/env-quoting.ts';
import { parseSettings } from '../../../../cli/formats/settings.ts';
import { long, slow } from '../../../shared/long.ts';
import { skip } from '../../../shared/skip.ts';

const CHARACTERS = [...'n\'"`\\$!# =\n\rü'];
const EXAMPLES = [
  "Don't panic!",
  "it's $5",
  '{"name":"O\'Neil"}',
  '\\\\server\\share',
  'C:\\new',
  'C:\\data\\',
  'a\nb # c',
  'pg://db/shop?ssl=true',
  '[a]{b}*^!',
  '=ls',
  'a:=ls',
  '',
];
/** Every string of up to three special characters, and some realistic values. */
const VALUES = [
  ...EXAMPLES,
  ...CHARACTERS.flatMap(a => ['', ...CHARACTERS].flatMap(b => ['', ...CHARACTERS].map(c => a + b + c))),
];

/** One file with all values that can be quoted, so that a value that swallows the next line is noticed. */
function fileOf(quote: (value: string) => string | undefined) {
  const entries = VALUES.flatMap((value, index) =>
    quote(value) === undefined ? [] : [[`V${index}`, value] as const],
  );
  const text = entries.map(([name, value]) => `${name}=${quote(value)}\n`).join('');
  return { text, variables: Object.fromEntries(entries) };
}

describe('the quoting of variables', function () {
  this.timeout(60_000);

  for (const shell of ['sh', 'zsh'])
    it(`${shell} reads every value unchanged`, function () {
      const { text, variables } = fileOf(quoteShellVariable);
      const references = Object.keys(variables).map(name => `"$${name}"`);
      const { stdout, error } = spawnSync(shell, {
        input: `${text}printf '%s\\0' ${references.join(' ')}`,
        encoding: 'utf8',
      });
      if (error !== undefined) skip(this, `${shell} is not installed`);
      expect(stdout.split('\0').slice(0, -1)).to.deep.equal(VALUES);
    });

  it('dotenv has no quotes around letters and the characters of a URL, which docker run would keep', () => {
    for (const value of ['pg://db/shop?ssl=true', 'Zürich', '[a]{b}*^!', '=a']) {
      expect(quoteForDotenv(value)).to.equal(value);
      expect(isMisreadByDotenv(value), `${value} in the quotes of a shell is misread`).to.equal(false);
    }
    expect(['a b', 'a&b', 'a;b'].map(quoteForDotenv)).to.deep.equal(["'a b'", "'a&b'", "'a;b'"]);
  });

  it('dotenv has no spelling for a reference that Compose expands, unless single quotes can hold it', () => {
    for (const value of ["o'clock$Tea5", "o'$\u007bA}", "o'$$", 'C:\\$A\\'])
      expect(quoteForDotenv(value), value).to.equal(undefined);
    expect(['$Tea5', "it's $5"].map(quoteForDotenv)).to.deep.equal(["'$Tea5'", `"it's $5"`]);
  });

  slow.it('Node.js, dotenv and import parse every dotenv-quoted value back to the original', async () => {
    const { text, variables } = fileOf(quoteForDotenv);
    expect(Object.values(variables)).to.include.members(EXAMPLES);
    expect({ ...parseEnv(text) }, 'Node.js').to.deep.equal(variables);
    expect(parse(text), 'dotenv').to.deep.equal(variables);
    const imported = await parseSettings(text, 'env', { warn() {} });
    expect(Object.fromEntries(imported), 'import').to.deep.equal(variables);
  });

  long.it('python-dotenv parses every dotenv-quoted value back to the original', function () {
    if (spawnSync('python3', ['-c', 'import dotenv']).status !== 0)
      skip(this, 'python-dotenv is not installed');
    const { text, variables } = fileOf(quoteForDotenv);
    const script =
      'import dotenv, json, sys; print(json.dumps(dotenv.dotenv_values(stream=sys.stdin, interpolate=False)))';
    const { stdout } = spawnSync('python3', ['-X', 'utf8', '-c', script], { input: text, encoding: 'utf8' });
    expect(JSON.parse(stdout)).to.deep.equal(variables);
  });

  it('a value with an apostrophe and an exclamation mark is quoted identically for shells and dotenv', () => {
    expect(quoteShellVariable("Don't panic!")).to.equal('"Don\'t panic!"');
    expect(quoteForDotenv("Don't panic!")).to.equal('"Don\'t panic!"');
  });
});
