import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { isPassed, runInWorker, type Verdict } from '../../../lab/exercises/judge.ts';
import { slow } from '../../shared/long.ts';

/** Judges a chapter whose tests are a rule that holds, a test of our own choice with this body, and another rule. */
async function judgeWithChoice(body: string): Promise<Verdict> {
  const directory = mkdtempSync(join(tmpdir(), 'raftline-learn-'));
  try {
    writeFileSync(
      join(directory, 'rules.test.ts'),
      `it('first', () => {}); it('${ourChoice('choice')}', () => { ${body} }); it('last', () => {});`,
    );
    return await runInWorker({
      sources: {},
      tests: [{ file: join(directory, 'rules') }],
      path: 'mine.ts',
      countsOnlyRules: true,
    });
  } finally {
    rmSync(directory, { recursive: true });
  }
}

slow.describe('an exercise is solved only if all of its tests ran', () => {
  it('a failed test of our own choice does not count', async () => {
    const verdict = await judgeWithChoice("throw new Error('differs');");
    expect(verdict).to.deep.equal({ tests: 2, failures: [], error: undefined });
  });

  it('a rule fails if a late exception of such a test kept it from running', async () => {
    const { failures } = await judgeWithChoice("process.nextTick(() => { throw new Error('late'); });");
    expect(failures.map(({ title, message }) => ({ title, message }))).to.deep.equal([
      { title: 'last', message: 'did not run after this error: late' },
    ]);
  });

  it('an exit with status 0 is no success', async () => {
    expect(isPassed(await judgeWithChoice('process.exit(0);'))).to.equal(false);
  });
});
