import { readdirSync, readFileSync } from 'node:fs';
import { sep } from 'node:path';
import { expect } from 'chai';

const ROOT = new URL('../../', import.meta.url);

function filesWith(pattern: RegExp): string[] {
  return ['src', 'config', 'server']
    .flatMap(directory =>
      readdirSync(new URL(directory, ROOT), { recursive: true, encoding: 'utf8' }).map(path =>
        [directory, ...path.split(sep)].join('/'),
      ),
    )
    .filter(path => path.endsWith('.ts') && pattern.test(readFileSync(new URL(path, ROOT), 'utf8')));
}

describe('the code that knows about the heap (see docs/design/memory.md)', () => {
  it('one file sets the flags of V8, and none uses its inspector', () => {
    expect(filesWith(/setFlagsFromString/)).to.eql(['server/memory/heap.ts']);
    expect(filesWith(/node:inspector/)).to.eql([]);
  });
});
