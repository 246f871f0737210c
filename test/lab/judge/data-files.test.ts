import { appendFileSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { tearAppend } from '../../../lab/judge/data-files.ts';

describe("the judge's torn record", () => {
  let directory = '';
  const path = (name: string) => join(directory, name);
  const append = () => appendFileSync(path('log'), 'second');

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-torn-'));
    writeFileSync(path('log'), 'first ');
    writeFileSync(path('state'), '1');
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it('is the first half of an append', async () => {
    expect(await tearAppend(directory, async () => append())).to.equal(path('log'));
    expect(readFileSync(path('log'), 'utf8')).to.equal('first sec');
  });

  const otherWrites: Readonly<Record<string, () => void>> = {
    'another file changes too': () => writeFileSync(path('state'), '2'),
    'a file is created too': () => writeFileSync(path('index'), ''),
    'the file is also changed in place': () => writeFileSync(path('log'), 'F', { flag: 'r+' }),
    'the file is replaced atomically': () => {
      for (const _ of [1, 2]) {
        writeFileSync(path('new'), 'first second');
        renameSync(path('new'), path('log'));
      }
    },
  };
  for (const [situation, write] of Object.entries(otherWrites))
    it(`is not made if ${situation}, since no crash may leave that state`, async () => {
      const torn = await tearAppend(directory, async () => {
        append();
        write();
      });
      expect(torn).to.equal(undefined);
      expect(readFileSync(path('log'), 'utf8')).to.match(/ second$/);
    });
});
