import { expect } from 'chai';
import { CHAPTER_EXERCISES } from '../../../lab/exercises/catalog/chapters.ts';
import { linesToWrite, openTasks, withoutMethods } from '../../../lab/exercises/chapter.ts';
import { brokenSourceOf, type ChapterExercise } from '../../../lab/exercises/exercise.ts';
import { judge } from '../../../lab/exercises/judge.ts';
import { full, long } from '../../shared/long.ts';
import { attemptWith, grade, useChapterJudge } from './chapter-attempts.ts';
import { CHAPTER_MISTAKES, type ChapterMistake } from './chapter-mistakes.ts';
import { PLAIN_SOLUTIONS } from './plain-solutions.ts';

const REPLICATION = CHAPTER_EXERCISES[0] as ChapterExercise;
const ELECTION = CHAPTER_EXERCISES[2] as ChapterExercise;

const exerciseNamed = (chapter: string) =>
  CHAPTER_EXERCISES.find(({ name }) => name === chapter) as ChapterExercise;

function attemptWithMistake(chapter: string, edits: ChapterMistake['edits']) {
  const attempt = attemptWith(exerciseNamed(chapter));
  const text = edits.reduce((code, [find, replace]) => {
    expect(code).to.include(find);
    return code.replace(find, replace);
  }, attempt.text);
  return { ...attempt, text };
}

describe('a whole chapter as an exercise', function () {
  useChapterJudge(this);

  it('a method keeps its comment, its signature and its given statements, and nothing else', () => {
    const given = '    // An extension.\n    if (pre) {\n      skip();\n    } else wait();\n';
    const source = `  /** Votes. */\n  #vote(): void {\n    // The answer.\n    grant();\n${given}  }\n`;
    expect(withoutMethods(source, [{ method: '#vote', rule: 'vote.', before: ['skip'] }])).to.include(
      `  /** Votes. */\n  #vote(): void {\n${given}    // YOUR RULE: vote.\n    notWritten('#vote');\n  }\n`,
    );
    expect(() => withoutMethods(source, [{ method: '#renamed', rule: '' }])).to.throw('no method #renamed');
    expect(linesToWrite(source, [{ method: '#vote', rule: '', before: ['skip'] }])).to.deep.equal([4]);
  });

  for (const exercise of CHAPTER_EXERCISES) {
    it(`${exercise.name} starts with every task open`, () => {
      expect(openTasks(brokenSourceOf(exercise), exercise.tasks)).to.have.length(exercise.tasks.length);
    });
  }

  it('every planted mistake fits the plain solution of its chapter', () => {
    for (const { chapter, edits } of CHAPTER_MISTAKES) attemptWithMistake(chapter, edits);
  });

  for (const { chapter, title, edits, rule } of CHAPTER_MISTAKES) {
    full.it(`${chapter} names the rule if the code ${title}`, async () => {
      const { isSolved, output } = await grade(exerciseNamed(chapter), attemptWithMistake(chapter, edits));
      expect(isSolved).to.equal(false);
      expect(output.replace(/\s+/g, ' '))
        .to.include(rule)
        .and.not.match(/data directory|ReferenceError|TypeError/);
    });
  }

  long.it('a chapter that is safe but gets stuck fails the check of its progress', async () => {
    const { chapter, edits } = CHAPTER_MISTAKES.find(({ title }) =>
      title.startsWith('finishes a joint'),
    ) as ChapterMistake;
    const exercise = { ...exerciseNamed(chapter), tests: [{ file: 'stages/8-membership/scenarios' }] };
    const { output } = await grade(exercise, attemptWithMistake(chapter, edits));
    expect(output.replace(/\s+/g, ' '))
      .to.match(/the leader n\d is still in the joint configuration/)
      .and.include('A membership change is finished or abandoned, whichever node leads (§6).');
  });

  long.it('an unfinished chapter gets its count of rules, its mistakes and the next method', async () => {
    const body = PLAIN_SOLUTIONS[REPLICATION.name]?.['#onAppendEntries'] ?? '';
    const bodies = { '#onAppendEntries': body.replace('sendWhenDurable', 'send') };
    const { isSolved, output } = await grade(REPLICATION, attemptWith(REPLICATION, bodies));
    expect(isSolved).to.equal(false);
    expect(output)
      .to.match(/\d+ of \d+ rules hold, with 1 of 7 methods written/)
      .and.include('acknowledges entry 2 before the fsync')
      .and.match(/Next, write advanceCommitIndex at \S+replication\.ts:\d+/)
      .and.not.match(/not written|Checking safety/);
  });

  long.it('the number of rules stays the same when tests of our choices find a violation', async () => {
    const tests = [{ file: 'stages/6-election/paper' }];
    const exercise = { ...ELECTION, tests };
    const attempt = attemptWith(exercise);
    const { tests: rules } = await judge(exercise, attempt);
    const text = attempt.text.replace('sendWhenDurable(to,', 'send(to,');
    const { output } = await grade(exercise, { ...attempt, text });
    expect(output)
      .to.include(` of ${rules} rules hold`)
      .and.match(/RequestVote\s+waits/);
  });

  long.it('a violation of safety fails a chapter, even in the test of an exact trace', async () => {
    const exercise = { ...REPLICATION, tests: [{ file: 'stages/4-log-replication/reactions-of-leaders' }] };
    const attempt = attemptWith(exercise);
    const text = attempt.text.replaceAll('sendWhenDurable', 'send');
    const { isSolved, output } = await grade(exercise, { ...attempt, text });
    expect(isSolved).to.equal(false);
    expect(output)
      .to.match(/\[exact\s+trace\].*Violation: durable answers/s)
      .and.not.include('real servers');
  });
});
