import { readdirSync, readFileSync } from 'node:fs';
import { sep } from 'node:path';
import { expect } from 'chai';
import { slow } from '../shared/long.ts';

const ROOT = new URL('../../../', import.meta.url);
/** A file that measures the heap, makes it collect garbage, or consults a guard. */
const ASKS_THE_HEAP =
  /\/(room|floating-garbage)\.ts'|[hH]eapGuard\b|isAboutToAbort|heap\.(exceeds|collect|measure)\b|'node:v8'/;

/** The modules whose subject is memory. */
const MEMORY_MODULE =
  /^(server\/(replica\/)?memory\/|src\/ports\/room\.ts|config\/schema\/(load-guard|compiled-parts)\.ts)/;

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
  slow.it('at most 12 files outside the memory modules ask for room', () => {
    const files = filesWith(ASKS_THE_HEAP).filter(path => !MEMORY_MODULE.test(path));
    expect(files.length, files.join(', ')).to.be.within(1, 12);
  });

  it('one file sets the flags of V8, and none uses its inspector', () => {
    expect(filesWith(/setFlagsFromString/)).to.eql(['server/memory/heap.ts']);
    expect(filesWith(/node:inspector/)).to.eql([]);
  });
});
