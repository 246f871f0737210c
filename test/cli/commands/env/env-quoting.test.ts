import { spawnSync } from 'node:child_process';
import { parseEnv } from 'node:util';
import { expect } from 'chai';
import { parse } from 'dotenv';
import { quoteForDotenv, quoteShellVariable } from '../../../../cli/commands/env/env-quoting.ts';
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

  it('a shell reads every value unchanged', () => {
    const { text, variables } = fileOf(quoteShellVariable);
    const references = Object.keys(variables).map(name => `"$${name}"`);
    const { stdout } = spawnSync('sh', {
      input: `${text}printf '%s\\0' ${references.join(' ')}`,
      encoding: 'utf8',
    });
    expect(stdout.split('\0').slice(0, -1)).to.deep.equal(VALUES);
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
