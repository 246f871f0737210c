import { rmSync } from 'node:fs';
import { expect } from 'chai';
import { stop as stopEsbuild } from 'esbuild';
import { EXERCISES } from '../../../lab/exercises/catalog.ts';
import { brokenSourceOf, type Exercise, fileOf, sourceOf } from '../../../lab/exercises/exercise.ts';
import { SCRATCH_DIR } from '../../../lab/exercises/judge.ts';
import { describeFailures } from '../../../lab/exercises/report.ts';
import { applyPatch } from '../../../sim/mutants/variants.ts';
import { long } from '../../shared/long.ts';
import { failedReactions } from './in-process-judge.ts';
import { WRONG_SOLUTIONS, type WrongSolution } from './wrong-solutions.ts';

const MIN_WRONG_SOLUTIONS = 3;
/** chapters.test.ts tests the others. */
const SMALL_EXERCISES = EXERCISES.filter(({ kind }) => kind !== 'write the chapter');

function sourceWith(exercise: Exercise, solution: WrongSolution): string {
  const file = fileOf(exercise);
  if (typeof solution !== 'string')
    return applyPatch(brokenSourceOf(exercise), { file, find: solution[0], replace: solution[1] });
  if (exercise.kind !== 'write the rule') throw new Error(`${exercise.name} has no rule to replace`);
  return applyPatch(sourceOf(exercise), { file, find: exercise.code, replace: solution });
}

/** Runs only the reaction tests. The others are slow, and can only add failures. */
async function expectExplainedRejection(exercise: Exercise, text: string): Promise<void> {
  const failures = await failedReactions(exercise, text);
  expect(failures, 'the failed tests').to.not.deep.equal([]);
  const report = describeFailures(failures).join('\n');
  expect(report).to.match(/^ +state: +\S.*^ +message: +\S.*^ +expected: +\S.*^ +actual: +\S/ms);
  expect(report).to.not.match(/expected .* to /);
  expect(report, 'the solution is wrong, not mistyped').to.not.match(/ReferenceError|TypeError/);
}

describe('wrong solutions of the exercises', () => {
  after(async () => {
    rmSync(SCRATCH_DIR, { recursive: true, force: true });
    await stopEsbuild();
  });

  it('every exercise has several wrong solutions, which fit its source', () => {
    expect(Object.keys(WRONG_SOLUTIONS)).to.deep.equal(SMALL_EXERCISES.map(({ name }) => name));
    for (const exercise of SMALL_EXERCISES) {
      const solutions = Object.values(WRONG_SOLUTIONS[exercise.name] ?? {});
      const sources = new Set(solutions.map(solution => sourceWith(exercise, solution)));
      expect(sources.size, exercise.name).to.be.at.least(MIN_WRONG_SOLUTIONS);
    }
  });

  long.describe('a rejection shows the state, the message and the expected reaction', () => {
    for (const exercise of SMALL_EXERCISES) {
      it(`${exercise.name}: the production code is not rejected`, async () => {
        expect(await failedReactions(exercise, sourceOf(exercise))).to.deep.equal([]);
      });
      it(`${exercise.name}: the starter file`, () =>
        expectExplainedRejection(exercise, brokenSourceOf(exercise)));
      for (const [mistake, solution] of Object.entries(WRONG_SOLUTIONS[exercise.name] ?? {}))
        it(`${exercise.name}: ${mistake}`, () =>
          expectExplainedRejection(exercise, sourceWith(exercise, solution)));
    }
  });
});
