import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { get, set } from '../../cli/commands/keys/keys.ts';
import { CLIENT_FLAGS, type Command, MESSAGE_FLAG } from '../../cli/program/command-spec.ts';
import { Client } from '../../client/client.ts';
import * as limits from '../../src/wire/limits.ts';
import { cliPage } from '../../tools/docs/cli.ts';
import { abridge, clientApiPage } from '../../tools/docs/client-api.ts';
import { limitsPage } from '../../tools/docs/limits.ts';
import { helpBlocks, helpText, sectionsOf, table } from '../../tools/docs/markdown.ts';
import { slow } from '../shared/long.ts';

describe('the reference generator', () => {
  let page: string[];
  before(() => {
    page = clientApiPage(join(import.meta.dirname, '../../dist/client'));
  });

  it('the client API reference has a section for each member of the client', () => {
    const members = Object.getOwnPropertyNames(Client.prototype).filter(name => name !== 'constructor');
    const sections = page.filter(block => block.startsWith('### client.'));
    expect(sections).to.have.members(members.map(name => `### client.${name}`));
  });

  it('the client API reference follows types across files, and omits internals', () => {
    expect(page).to.include.members(['### SetOptions', '### Condition', '### ClientError', '### TestStore']);
    expect(page.join('\n')).not.to.match(/#private|constructor\(|ClientContext/);
  });

  it('the client API reference shows the fields of a protocol type, and leaves their meaning to the protocol', () => {
    const start = page.indexOf('### Ranges');
    const [link, declarations] = page.slice(start + 1, start + 3);
    expect(link).to.equal('[Specification](protocol.md#ranges)');
    expect(declarations).to.include('minMod?: number;').and.not.include('//');
  });

  it('the client API reference omits a sentence that its introduction covers, and keeps the rest of the comment', () => {
    const text = page.join('\n');
    expect(text).to.include('// Calls the listener with the whole list after each change.\n');
    expect(text).not.to.include('Returns a function');
  });

  it('the client API reference lists only helper types that a declaration uses', () => {
    const text = page.join('\n');
    const helpers = text.slice(text.indexOf('## Helper types')).match(/(?<=^\| `)\w+/gm) ?? [];
    const declarations = page.filter(block => block.startsWith('```')).join('\n');
    expect(helpers).to.include('NoTls');
    expect(helpers.filter(name => !declarations.includes(name))).to.deep.equal([]);
  });

  it('an abridged declaration keeps its comments, and the types of its required members', () => {
    const declaration = `interface A {
    /**
     * One.
     *
     * Two.
     */
    readonly ids?: readonly string[] | undefined;
    /** Three. */
    readonly last: string | undefined;
}`;
    expect(abridge(declaration)).to.equal(`interface A {
    // One.
    //
    // Two.
    ids?: readonly string[];
    // Three.
    last: string | undefined;
}`);
  });

  it('the command reference prints a shared option once, and refers to it from each command', () => {
    const { quiet: _, ...flagsWithoutQuiet } = CLIENT_FLAGS;
    const commands = [CLIENT_FLAGS, CLIENT_FLAGS, flagsWithoutQuiet].map(
      (flags, index): Command => ({
        name: `c${index}`,
        about: 'writes',
        usage: `c${index}`,
        examples: [`raftline c${index}`],
        flags: { ...flags, ...MESSAGE_FLAG },
        arity: [0, 0],
        run: async () => 0,
      }),
    );
    const text = cliPage(commands, new Map()).join('\n');
    const count = (part: string) => text.split(part).length - 1;
    expect({
      commonRows: count('`--tls-ca FILE`'),
      sharedRows: count('`--message TEXT`'),
      optionReferences: count('(#shared-options): `--message`.'),
      exceptions: count('It does not take `--quiet`.'),
    }).to.deep.equal({
      commonRows: 1,
      sharedRows: 1,
      optionReferences: 3,
      exceptions: 1,
    });
  });

  it("a section of rules replaces a command's details, and its links are adjusted to the reference", () => {
    const rules = sectionsOf('# Rules\n\n### get\n\nSee [this](../../docs/guides/a.md#b).\n', 'tools/docs');
    const text = cliPage(
      [
        { ...get, details: 'Reads.' },
        { ...set, details: 'Writes.' },
      ],
      rules,
    ).join('\n');
    expect(text).to.include('\nSee [this](../guides/a.md#b).\n').and.include('\nWrites.\n');
    expect(text).not.to.include('Reads.');
  });

  it('a section of rules for an unknown command is an error', () => {
    expect(() => cliPage([get], new Map([['gte', 'Reads.']]))).to.throw('"gte", which is not a command');
  });

  slow.it('the limits reference has every public limit, in its unit and without further remarks', () => {
    const text = limitsPage().join('\n');
    const names = Object.entries(limits).flatMap(([name, value]) =>
      typeof value === 'number' ? [name] : Object.keys(value).map(member => `${name}.${member}`),
    );
    const source = readFileSync(join(import.meta.dirname, '../../src/wire/limits.ts'), 'utf8');
    const internalCount = source.split('@internal').length - 1;
    expect(text.match(/\| \d[^|]* \|$/gm)).to.have.length(names.length - internalCount);
    expect(text).to.include('| Leases in one `renew` | 1,000 |');
    for (const cells of ['comments | 256 KiB |', 'release all clients | 5 s |', 'full | 65% |'])
      expect(text).to.include(cells);
  });

  it('indented help lines become a code block, and the prose around them is escaped', () => {
    expect(helpBlocks('Matches *.env\nin <DIR>:\n  raftline import *\n\nDone.')).to.deep.equal([
      'Matches \\*.env in \\<DIR>:',
      '```\nraftline import *\n```',
      'Done.',
    ]);
  });

  it('an option in help text becomes code, and the path of a page becomes a link', () => {
    expect(helpText('Pass --dry-run, or see docs/guides/a.md.')).to.equal(
      'Pass `--dry-run`, or see [a.md](../guides/a.md).',
    );
  });

  it('a pipe in a table cell does not start a new column', () => {
    expect(table(['flag'], [['text|json']])).to.equal('| flag |\n|---|\n| text\\|json |');
  });
});
