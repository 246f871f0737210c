import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect } from 'chai';
import { instrument } from '../../tools/mutation/instrument.ts';
import { TestRunner, type Verdict } from '../../tools/mutation/test-runner.ts';
import { long } from '../shared/long.ts';

const namesIn = (source: string) => instrument(source, 0).mutants.map(({ name }) => name);

describe('mutation testing', () => {
  let directory: string;

  beforeEach(() => {
    directory = realpathSync(mkdtempSync(join(tmpdir(), 'raftline-mutation-')));
  });

  afterEach(() => rmSync(directory, { recursive: true }));

  /** Runs tests against every mutant of a module, which they know as `subject`. */
  async function verdicts(source: string, tests: string): Promise<Record<string, Verdict>> {
    const [subject, testFile] = [join(directory, 'subject.mjs'), join(directory, 'subject.test.mjs')];
    writeFileSync(subject, source);
    writeFileSync(
      testFile,
      `import assert from 'node:assert'; import * as subject from './subject.mjs'; describe('subject', () => { ${tests} });`,
    );
    const { code, mutants } = instrument(source, 0);
    const modules = new Map([[pathToFileURL(subject).href, code]]);
    const runner = new TestRunner({ modules, testFiles: [testFile], env: {}, maxTestSteps: 1_000 });
    try {
      await runner.profile();
      const found: Record<string, Verdict> = {};
      for (const { id, name } of mutants) found[name] = await runner.judge(id);
      return found;
    } finally {
      await runner.close();
    }
  }

  it('the name of a mutant is unique, and does not depend on its line', () => {
    const source = 'class Counter { add() { this.n(); this.n(); } }';
    const names = ['Counter.add: this.n(); → (deleted)', 'Counter.add: this.n(); → (deleted) (2)'];
    expect(namesIn(source)).to.deep.equal(names);
    expect(namesIn(`const LIMIT = 2 * 3;\n\n${source}`)).to.deep.equal(names);
  });

  it('each mutant is reported as killed, endless, surviving or unreached', async () => {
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

  long.it('a test that fails without a mutant stops the run', async () => {
    const error = await verdicts(
      'export const f = b => !b;',
      `it('is red', () => assert.ok(subject.f(true)));`,
    ).catch(String);
    expect(error).to.include('"subject is red" fails without a mutant');
  });
});
