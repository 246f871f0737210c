import { appendFileSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { CoverageCache, measureCoverage } from '../../tools/mutation/coverage.ts';
import { instrument } from '../../tools/mutation/instrument.ts';
import { TestRunner, type Verdict } from '../../tools/mutation/test-runner.ts';
import { TestSelection } from '../../tools/mutation/test-selection.ts';
import { TestThread } from '../../tools/mutation/test-thread.ts';
import { javaScriptOf, ROOT } from '../../tools/mutation/workspace.ts';
import { long, slow } from '../shared/long.ts';

const TEST_IMPORTS = `
  import assert from 'node:assert';
  import { spawn } from 'node:child_process';
  import { once } from 'node:events';
  import { long } from '${new URL('../shared/long.ts', import.meta.url)}';
  import { advance, simulated, simulation } from '${new URL('../shared/simulated.ts', import.meta.url)}';
  import * as subject from './subject.mjs';`;

const namesIn = (source: string) => instrument(source, 0).mutants.map(({ name }) => name);

describe('mutation testing', () => {
  let directory: string;
  let leftOut: string[];
  let failures: string[];

  beforeEach(() => {
    leftOut = [];
    failures = [];
    directory = realpathSync(mkdtempSync(join(tmpdir(), 'raftline-mutation-')));
  });

  afterEach(() => rmSync(directory, { recursive: true }));

  /** Runs tests against every mutant of a module, which they know as `subject`. */
  async function verdicts(source: string, tests: string): Promise<Record<string, Verdict>> {
    const [subject, testFile] = [join(directory, 'subject.mjs'), join(directory, 'subject.test.mjs')];
    const { code, mutants } = instrument(source, 0);
    writeFileSync(subject, code);
    writeFileSync(testFile, `${TEST_IMPORTS} describe('subject', () => { ${tests} });`);
    const thread = new TestThread({ includesSimulated: true, directory, jobs: 1 });
    try {
      const profiles = await measureCoverage(thread, testFile, mutants.length, (reason, hasFailed) =>
        (hasFailed ? failures : leftOut).push(reason),
      );
      const selection = new TestSelection(profiles, 1_000_000);
      const runner = new TestRunner(thread);
      const found: Record<string, Verdict> = {};
      for (const { id, name } of mutants)
        found[name] = await runner.judge(id, selection.testsFor(id, subject));
      return found;
    } finally {
      await thread.close();
    }
  }

  it('the name of a mutant is unique, and does not depend on its line', () => {
    const source = 'class Counter { add() { this.n(); this.n(); } }';
    const names = ['Counter.add: this.n(); → (deleted)', 'Counter.add: this.n(); → (deleted) (2)'];
    expect(namesIn(source)).to.deep.equal(names);
    expect(namesIn(`const LIMIT = 2 * 3;\n\n${source}`)).to.deep.equal(names);
  });

  slow.it('every mutant that is listed as equivalent exists', () => {
    const read = (path: string) => readFileSync(join(ROOT, path), 'utf8');
    for (const [file, reasons] of Object.entries<object>(JSON.parse(read('tools/mutation/equivalent.json'))))
      expect(namesIn(javaScriptOf(file).code), file).to.include.members(Object.keys(reasons));
  });

  long.it('each mutant is reported as killed, endless, surviving or unreached', async () => {
    const found = await verdicts(
      `export function countTo(n) { let i = 0; while (i < n) i += 1; return i; }
       export function isPositive(n) { return n > 0; }
       export function negate(b) { return !b; }`,
      `it('counts', () => assert.equal(subject.countTo(3), 3));
       it('compares', () => assert.ok(subject.isPositive(5)));
       it('is asynchronous', async () => assert.ok(subject.negate(false)));`,
    );
    expect(found).to.deep.equal({
      'countTo: i < n → false': 'killed',
      'countTo: i < n → i <= n': 'killed',
      'countTo: i < n → i >= n': 'killed',
      'countTo: i += 1; → (deleted)': 'endless',
      'countTo: i += 1 → i -= 1': 'endless',
      'isPositive: n > 0 → n >= 0': 'survived',
      'isPositive: n > 0 → n <= 0': 'killed',
      'negate: !b → b': 'unreached',
    });
  });

  long.it('state corrupted by one mutant does not kill the next mutant', async () => {
    const found = await verdicts(
      `export let isBroken = false;
       export function touch() { isBroken ||= false; }
       export function isPositive(n) { return n > 0; }`,
      `it('stays intact', () => { subject.touch(); subject.isPositive(1); assert.ok(!subject.isBroken); });`,
    );
    expect(found).to.include({ 'touch: false → true': 'killed', 'isPositive: n > 0 → n >= 0': 'survived' });
  });

  long.it(
    'a test that fails or exits without a mutant is a failure of the run, and kills no mutant',
    async () => {
      const found = await verdicts(
        'export const f = b => !b;',
        `it('is red', () => assert.ok(subject.f(true)));
       it('exits', () => { subject.f(true); process.exit(0); });`,
      );
      expect(found).to.deep.equal({ 'f: !b → b': 'unreached' });
      expect(failures.join())
        .to.include('"subject is red" fails without a mutant')
        .and.include('"subject exits" fails without a mutant: its thread has ended');
    },
  );

  long.it('a test that passes only after another one, or only once, kills no mutant', async () => {
    const found = await verdicts(
      'export const f = b => !b;',
      `let runs = 0;
       it('prepares', () => { runs += 1; });
       it('passes only second', () => { subject.f(true); assert.equal(runs++, 1); });`,
    );
    expect(found).to.deep.equal({ 'f: !b → b': 'survived' });
  });

  long.it('a promise outside a simulated suite, or a Node.js process, leaves a test out', async () => {
    const found = await verdicts(
      'export const f = b => !b;',
      `it('waits', () => Promise.resolve(assert.ok(subject.f(false))));
       describe('simulated', simulated(() => it('spawns', async () => {
         assert.ok(subject.f(false));
         await once(spawn(process.execPath, ['--version']), 'close');
       })));`,
    );
    expect(found).to.deep.equal({ 'f: !b → b': 'unreached' });
    expect(leftOut).to.deep.equal([
      '"subject waits" runs on real time',
      '"subject simulated spawns" runs on real time',
    ]);
  });

  long.it(
    'in a simulation, an exception, a rejection or a hang kills only the mutant that caused it',
    async () => {
      const found = await verdicts(
        `export const throws = () => false;
       export const rejects = () => false;
       export const deadlocks = () => false;
       export const polls = () => false;
       export const spins = () => false;
       export const isHarmless = () => false;`,
        `describe('simulated', simulated(() => {
         beforeEach(() => advance(1_000));
         long.it('runs', async () => {
           assert.equal(globalThis.isPatched, undefined);
           globalThis.isPatched = true;
           if (subject.throws()) simulation().main.clock.after(1, assert.fail);
           if (subject.rejects()) Promise.reject(new Error('unhandled'));
           if (subject.deadlocks()) await new Promise(() => {});
           while (subject.polls()) await advance(1);
           for (let spins = true; spins; ) try { spins = subject.spins(); } catch {}
           subject.isHarmless();
           await advance(10);
           globalThis.isPatched = undefined;
         });
       }));`,
      );
      expect(found).to.deep.equal({
        'throws: false → true': 'killed',
        'rejects: false → true': 'killed',
        'deadlocks: false → true': 'endless',
        'polls: false → true': 'endless',
        'spins: false → true': 'endless',
        'isHarmless: false → true': 'survived',
      });
    },
  );

  it('the coverage of a test file is measured again only after a change to it, its helpers or the mutated code', async () => {
    const [file, helper] = [join(directory, 'a.test.js'), join(directory, 'helper.js')];
    const isMeasured = async (mutatedCode: string) => {
      let wasCalled = false;
      await new CoverageCache(join(directory, 'cache'), directory, [mutatedCode]).get(file, async () => {
        wasCalled = true;
        return [];
      });
      return wasCalled;
    };
    writeFileSync(file, "import { a } from './helper.js';");
    writeFileSync(helper, '');
    expect([await isMeasured('a'), await isMeasured('a'), await isMeasured('b')]).to.deep.equal([
      true,
      false,
      true,
    ]);
    for (const changed of [file, helper]) {
      appendFileSync(changed, '\n');
      expect([await isMeasured('b'), await isMeasured('b')]).to.deep.equal([true, false]);
    }
  });
});
