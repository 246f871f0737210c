import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { Client } from '../../client/client.ts';
import * as limits from '../../src/wire/limits.ts';
import { clientApiPage } from '../../tools/docs/client-api.ts';
import { limitsPage } from '../../tools/docs/limits.ts';
import { helpBlocks, table } from '../../tools/docs/markdown.ts';
import { slow } from '../shared/long.ts';

describe('the reference generator', () => {
  let page: string[];
  before(() => {
    page = clientApiPage(fileURLToPath(new URL('../../client', import.meta.url)));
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

  slow.it('the limits reference has every limit, in its unit and without the remarks for maintainers', () => {
    const text = limitsPage().join('\n');
    const names = Object.entries(limits).flatMap(([name, value]) =>
      typeof value === 'number' ? [name] : Object.keys(value).map(member => `${name}.${member}`),
    );
    expect(text.match(/(?<=\| `)[\w.]+(?=` \|$)/gm)).to.have.members(names);
    expect(text).to.include('| Leases in one `renew` | 1,000 |');
    for (const cells of [
      '256 KiB | `MAX_SCHEMA_BYTES`',
      '400 ms | `BOOTSTRAP_DELAY_MS`',
      '65% | `FULL_MEMORY_RATIO`',
    ])
      expect(text).to.include(cells);
  });

  it('indented help lines become a code block, and the prose around them is escaped', () => {
    expect(helpBlocks('Matches *.env\nin <DIR>:\n  raftline import *\n\nDone.')).to.deep.equal([
      'Matches \\*.env in \\<DIR>:',
      '```\nraftline import *\n```',
      'Done.',
    ]);
  });

  it('a pipe in a table cell does not start a new column', () => {
    expect(table(['flag'], [['text|json']])).to.equal('| flag |\n|---|\n| text\\|json |');
  });
});
