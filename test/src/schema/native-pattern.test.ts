import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { long } from '../../shared/long.ts';

const urlOf = (path: string) => JSON.stringify(new URL(`../../../src/${path}.js`, import.meta.url));

const PRELUDE = `
  import { PROCESS_HEAP } from ${urlOf('memory/heap')};
  import { Pattern } from ${urlOf('schema/pattern')};
  import { Meter } from ${urlOf('schema/work')};

  PROCESS_HEAP.observe(() => {});
  function outcomeOf(pattern, text) {
    try {
      // No verdict may depend on the speed of the machine.
      return pattern.test(text, Object.assign(new Meter(), { runWithTimeout: run => run() }));
    } catch (error) {
      return error.constructor.name;
    }
  }`;

long.describe("a pattern that needs JavaScript's own engine, in a heap of 64 MiB", function () {
  this.timeout(120_000);

  function outputOf(script: string): string {
    const options = ['--max-old-space-size=64', '--input-type=module', '-e', PRELUDE + script];
    const { status, stdout, stderr } = spawnSync(process.execPath, options, {
      encoding: 'utf8',
      timeout: 110_000,
    });
    expect(status, stderr).to.equal(0);
    return stdout.trim();
  }

  it('deeply nested groups match on a shallow stack, and are too expensive on a deep one', () => {
    const output = outputOf(`
      const test = () => outcomeOf(new Pattern('(a'.repeat(1_500) + ')'.repeat(1_500)), 'a'.repeat(1_500));
      console.log(Reflect.apply(test, undefined, Array(100_000)), test());`);
    expect(output).to.equal('TooExpensiveError true');
  });

  it('a pattern whose code might exceed twice the heap still matches Latin-1 text, and rejects other text', () => {
    const output = outputOf(String.raw`
      const pattern = new Pattern('\\p{L}{3}'.repeat(900));
      console.log(outcomeOf(pattern, 'é'.repeat(2_700)), outcomeOf(pattern, 'ж'));`);
    expect(output).to.equal('true NoRoomError');
  });

  it('a pattern whose code only might exceed the heap matches any text', () => {
    const output = outputOf(String.raw`
      console.log(outcomeOf(new Pattern('^' + '\\p{Zs}'.repeat(600) + '.+'), ' '.repeat(600) + 'ж'));`);
    expect(output).to.equal('true');
  });

  it('patterns whose code would together exceed the heap all match', () => {
    const output = outputOf(String.raw`
      const patterns = Array.from({ length: 110 }, (_, index) => new Pattern('\\p{L}'.repeat(120) + '|' + index));
      const outcomes = ['a', 'ж'].flatMap(letter => patterns.map(pattern => outcomeOf(pattern, letter.repeat(120))));
      console.log([...new Set(outcomes)].join());`);
    expect(output).to.equal('true');
  });
});
