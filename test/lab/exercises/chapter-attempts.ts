import { rmSync } from 'node:fs';
import { expect } from 'chai';
import { stop as stopEsbuild } from 'esbuild';
import { CHAPTER_EXERCISES } from '../../../lab/exercises/catalog/chapters.ts';
import { judgeChapter } from '../../../lab/exercises/chapter-judge.ts';
import { type ChapterExercise, directoryOf } from '../../../lab/exercises/exercise.ts';
import { judge, SCRATCH_DIR } from '../../../lab/exercises/judge.ts';
import { full, long } from '../../shared/long.ts';
import { chapterWith, PLAIN_SOLUTIONS } from './plain-solutions.ts';

export function attemptWith(exercise: ChapterExercise, bodies = PLAIN_SOLUTIONS[exercise.name] ?? {}) {
  return { text: chapterWith(exercise, bodies), directory: directoryOf(exercise), path: exercise.file };
}

export async function grade(exercise: ChapterExercise, attempt = attemptWith(exercise)) {
  const lines: string[] = [];
  const isSolved = await judgeChapter(exercise, attempt, line => lines.push(line));
  return { isSolved, output: lines.join('\n') };
}

/** Gives a suite time to judge chapters, and removes their builds afterwards. */
export function useChapterJudge(suite: Mocha.Suite): void {
  suite.timeout(600_000);
  after(async () => {
    rmSync(SCRATCH_DIR, { recursive: true, force: true });
    await stopEsbuild();
  });
}

/** Declares the tests that the judge accepts a correct solution of each chapter. */
export function describeSolutions(name: string, solutions: typeof PLAIN_SOLUTIONS): void {
  describe(`the chapters with ${name}`, function () {
    useChapterJudge(this);

    for (const exercise of CHAPTER_EXERCISES) {
      long.it(`the rules of ${exercise.name} accept ${name}`, async () => {
        const verdict = await judge(exercise, attemptWith(exercise, solutions[exercise.name]));
        expect(verdict).to.deep.include({ error: undefined, failures: [] });
        expect(verdict.tests).to.be.above(20);
      });

      full.it(`the safety checks and the servers of ${exercise.name} accept ${name}`, async () => {
        const { isSolved, output } = await grade(exercise, attemptWith(exercise, solutions[exercise.name]));
        expect(isSolved, output).to.equal(true);
      });
    }
  });
}
