import { readdirSync, readFileSync } from 'node:fs';
import { sep } from 'node:path';
import { expect } from 'chai';
import { slow } from '../shared/long.ts';

const SOURCE = new URL('../../../src/', import.meta.url);
/** A file that measures the heap, makes it collect garbage, or consults a guard. */
const ASKS_THE_HEAP =
  /memory\/(room|floating-garbage)\.ts'|[hH]eapGuard\b|isAboutToAbort|heap\.(exceeds|collect|measure)\b|'node:v8'/;

function filesWith(pattern: RegExp): string[] {
  return readdirSync(SOURCE, { recursive: true, encoding: 'utf8' })
    .map(path => path.split(sep).join('/'))
    .filter(path => path.endsWith('.ts') && pattern.test(readFileSync(new URL(path, SOURCE), 'utf8')));
}

describe('the code that knows about the heap (see docs/design/memory.md)', () => {
  slow.it('at most 12 files outside the memory modules ask for room', () => {
    const files = filesWith(ASKS_THE_HEAP).filter(path => !/^(replica\/)?memory\//.test(path));
    expect(files.length, files.join(', ')).to.be.within(1, 12);
  });

  it('one file sets the flags of V8, and none uses its inspector', () => {
    expect(filesWith(/setFlagsFromString/)).to.eql(['memory/heap.ts']);
    expect(filesWith(/node:inspector/)).to.eql([]);
  });
});
