import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { full, long } from '../../shared/long.ts';
import { FLAGS_WITH_MARGIN } from '../../shared/recommended-heap.ts';

const urlOf = (path: string) => JSON.stringify(new URL(`../../../${path}.ts`, import.meta.url));

const PRELUDE = `
  import { heapCapacity, PROCESS_HEAP } from ${urlOf('server/memory/heap')};
  import { Pattern } from ${urlOf('config/schema/pattern')};
  import { Meter } from ${urlOf('config/schema/work')};

  heapCapacity();
  PROCESS_HEAP.observe(() => {});
  function outcomeOf(pattern, text) {
    try {
      // No verdict may depend on the speed of the machine.
      return pattern.test(text, Object.assign(new Meter(), { runWithTimeout: run => run() }));
    } catch (error) {
      return error.constructor.name;
    }
  }`;

long.describe("a pattern that needs JavaScript's own engine", function () {
  this.timeout(120_000);

  function outputOf(script: string, heapMebibytes = 64, flags: readonly string[] = []): string {
    const options = [
      `--max-old-space-size=${heapMebibytes}`,
      ...flags,
      '--input-type=module',
      '-e',
      PRELUDE + script,
    ];
    const { status, stdout, stderr } = spawnSync(process.execPath, options, {
      encoding: 'utf8',
      timeout: 110_000,
    });
    expect(status, stderr).to.equal(0);
    return stdout.trim();
  }

  it('deeply nested groups match however little of the stack is free', () => {
    const output = outputOf(`
      const test = () => outcomeOf(new Pattern('(a'.repeat(1_500) + ')'.repeat(1_500)), 'a'.repeat(1_500));
      console.log(Reflect.apply(test, undefined, Array(100_000)), test());`);
    expect(output).to.equal('true true');
  });

  it('the deepest pattern gives the verdicts of JavaScript', () => {
    const output = outputOf(String.raw`
      const pattern = new Pattern('^' + '('.repeat(2_700) + 'ж\ud800' + ')?'.repeat(2_700) + '$');
      console.log(outcomeOf(pattern, 'ж\ud800'), outcomeOf(pattern, 'ж\ufffd'));`);
    expect(output).to.equal('true false');
  });

  full.it('a pattern with a backreference may nest a thousand repeated captures', () => {
    const output = outputOf(String.raw`
      const pattern = new Pattern('^' + '('.repeat(1_010) + 'a' + ')?'.repeat(1_010) + '\\1010$');
      console.log(outcomeOf(pattern, 'aa'), outcomeOf(pattern, 'ab'));`);
    expect(output).to.equal('true false');
  });

  it('a match that backtracks without end in a child process is too expensive, but only for that text', () => {
    const output = outputOf(`
      const pattern = new Pattern('^' + '('.repeat(2_700) + 'a' + ')*'.repeat(2_700) + '$');
      const text = 'a'.repeat(50) + 'b';
      console.log(outcomeOf(pattern, text), outcomeOf(pattern, text), outcomeOf(pattern, ''));`);
    expect(output).to.equal('TooExpensiveError TooExpensiveError true');
  });

  full.it('a pattern that V8 cannot compile is too expensive, and is tried only twice', () => {
    const output = outputOf(`
      const { IsolatedPattern } = await import(${urlOf('config/schema/isolated-pattern')});
      const { mock } = await import('node:test');
      const spawned = mock.method(process.getBuiltinModule('node:child_process'), 'spawnSync').mock;
      // At this size, V8 takes longer to give up than the longest timeout of a match.
      const pattern = new IsolatedPattern('(?=a'.repeat(1_000_000) + ')'.repeat(1_000_000), 'u');
      console.log(...new Set([...'abc'].map(text => outcomeOf(pattern, text))), String(spawned.callCount()));`);
    expect(output).to.equal('TooExpensiveError 2');
  });

  it('a pattern whose captures are removed is not unrolled', () => {
    const output = outputOf(`
      for (const choice of ['(a)|', '(a)+|', '((a))+|']) {
        const pattern = new Pattern('^(?:,(?:' + choice.repeat(710) + 'b))*$|((' + '.'.repeat(2_500) + '){3}){2}');
        console.log(outcomeOf(pattern, ',a,b'), outcomeOf(pattern, 'ж'));
      }`);
    expect(output).to.equal('true false\ntrue false\ntrue false');
  });

  it('a pattern whose code exceeds the free heap matches, and keeps no code', () => {
    const output = outputOf(
      String.raw`
      globalThis.held = Array.from({ length: 32 * 86 }, () => Array(4_096).fill(0));
      globalThis.pattern = new Pattern('(?:' + '\\p{L}'.repeat(1_600) + '){3}');
      const outcome = outcomeOf(pattern, 'ж'.repeat(4_800));
      for (let count = 0; count < 2; count += 1) PROCESS_HEAP.collect();
      console.log(outcome, process.memoryUsage().heapUsed > 112_000_000);`,
      128,
      FLAGS_WITH_MARGIN,
    );
    expect(output).to.equal('true false');
  });

  it('large code is not kept in the heap that a full node needs for removals', () => {
    const script = String.raw`
      globalThis.held = Array.from({ length: 32 * 78 }, () => Array(4_096).fill(0));
      globalThis.pattern = new Pattern('(?:' + '\\p{L}'.repeat(1_000) + '){3}');
      const outcome = outcomeOf(pattern, 'ж'.repeat(3_000));
      for (let count = 0; count < 2; count += 1) PROCESS_HEAP.collect();
      console.log(outcome, process.memoryUsage().heapUsed > 101_000_000);`;
    expect(outputOf(script, 128)).to.equal('true false');
  });

  it('a pattern is compiled only once while the heap has room', () => {
    const output = outputOf(`
      const pattern = new Pattern('(?=a)a');
      const used = new Set();
      const { test } = RegExp.prototype;
      RegExp.prototype.test = function (text) {
        if (text === 'abc') used.add(this);
        return test.call(this, text);
      };
      console.log(outcomeOf(pattern, 'abc'), outcomeOf(pattern, 'abc'), used.size);`);
    expect(output).to.equal('true true 1');
  });

  full.it("the code of all patterns stays within a part of V8's code range, even in a large heap", () => {
    const script = String.raw`
      const { codeBytes } = await import(${urlOf('src/ports/room')});
      const source = '\\p{L}'.repeat(120);
      globalThis.patterns = Array.from({ length: 64 }, (_, index) => new Pattern(source + '|' + index));
      const isMatched = patterns.every(pattern => outcomeOf(pattern, 'ж'.repeat(1_001)) === true);
      for (let count = 0; count < 3; count += 1) PROCESS_HEAP.collect();
      console.log(isMatched, codeBytes() < 70_000_000);`;
    expect(outputOf(script, 4_096)).to.equal('true true');
  });

  full.it('patterns whose code would together exceed the heap all match', () => {
    const output = outputOf(String.raw`
      const patterns = Array.from({ length: 110 }, (_, index) => new Pattern('\\p{L}'.repeat(120) + '|' + index));
      const outcomes = ['a', 'ж'].flatMap(letter => patterns.map(pattern => outcomeOf(pattern, letter.repeat(120))));
      console.log([...new Set(outcomes)].join());`);
    expect(output).to.equal('true');
  });
});
