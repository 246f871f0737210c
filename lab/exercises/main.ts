import { rmSync, unwatchFile, watchFile } from 'node:fs';
import { constants } from 'node:os';
import { createInterface } from 'node:readline';
import { aligned, painted } from '../../cli/program/output.ts';
import { messageOf } from '../../sim/violation.ts';
import { shortened } from '../../src/wire/text.ts';
import { type Exercise, fileOf, scenarioOf, wrapped } from './exercise.ts';
import { EXERCISES } from './catalog.ts';
import { type Showing, show } from './film.ts';
import { COPIES, isPassed, judge, type Verdict } from './judge.ts';
import { mostTelling, ruleOf } from './rules.ts';
import { Workplace } from './workplace.ts';

const USAGE = `usage: npm run learn                   lists the exercises, and what is done
       npm run learn 6/up-to-date      sets one up, and judges your file each time you save it
       npm run learn 6/up-to-date -- FLAG

  --once     judges your file once, and exits with 0 if every test passes, or else with 1
  --hint     opens the next hint
  --film     shows on a page how your code breaks the rule
  --again    begins the exercise again; your file is kept beside the new one`;
const FLAGS = ['--once', '--hint', '--film', '--again', '--help'];

/** Characters of a line of text. */
const WIDTH = 92;
/** Milliseconds between two looks at the learner's file. Unlike a watcher of the system, this also sees replaced files. */
const PERIOD = 150;
/** Failing tests that are shown, and characters of the message of each. */
const MOST_SHOWN = 3;
const MOST_CHARACTERS = 300;

// The tests have a folder of their own.
const workplace = new Workplace(process.env.RAFTLINE_EXERCISES);
const say = (text = '') => console.log(text);
const paragraph = (text: string, indent = '') => {
  for (const line of wrapped(text, WIDTH - indent.length)) say(`${indent}${line}`);
};

function list(): void {
  say(painted('heading', 'Write the rules of a production Raft, and find the bugs in it.'));
  say('The course goes from the top to the bottom. Each stage has its text in stages/.');
  say(
    'The paper is at https://raft.github.io/raft.pdf, and the thesis at https://github.com/ongardie/dissertation.',
  );
  const isDone = (exercise: Exercise) => workplace.isDone(exercise);
  const lines = aligned(EXERCISES.map(({ name, kind, title }) => [name, kind, title]));
  for (const [at, exercise] of EXERCISES.entries()) {
    if (exercise.name[0] !== EXERCISES[at - 1]?.name[0]) say();
    say(`${isDone(exercise) ? painted('good', 'done') : '    '}  ${lines[at]}`);
  }
  const next = EXERCISES.find(exercise => !isDone(exercise));
  const count = EXERCISES.filter(isDone).length;
  say();
  say(`${count} of ${EXERCISES.length} are done.${next ? ` Next: npm run learn ${next.name}` : ''}`);
}

function introduce(exercise: Exercise): void {
  const { name, kind, title, paper, story } = exercise;
  say(painted('heading', `${name}: ${title}`));
  say();
  paragraph(story);
  say();
  const line = workplace.lineOf(exercise);
  const path = `${workplace.pathOf(exercise)}${line === undefined ? '' : `:${line}`}`;
  say(`${kind === 'write the rule' ? 'Write the rule in' : 'Find the bug in'}  ${path}`);
  say(`In the paper${kind === 'write the rule' ? '     ' : '   '}  ${paper}`);
  if (workplace.isOutdated(exercise)) {
    say();
    paragraph(
      `The project has changed ${fileOf(exercise)} since you began. If your file no longer fits, begin again with --again.`,
    );
  }
}

function tell(exercise: Exercise, verdict: Verdict): void {
  const { tests, failures, trouble } = verdict;
  say();
  if (isPassed(verdict)) {
    say(painted('good', tests === 1 ? 'Done: the test passes.' : `Done: all ${tests} tests pass.`));
    say();
    say(`What production does (${fileOf(exercise)}):`);
    paragraph(exercise.production, '  ');
    return;
  }
  if (trouble !== undefined) {
    say(painted('bad', trouble));
    return;
  }
  say(painted('bad', tests === 1 ? 'The test fails.' : `${failures.length} of ${tests} tests fail.`));
  const shown = mostTelling(failures).slice(0, MOST_SHOWN);
  for (const failure of shown) {
    const rule = ruleOf(failure);
    say();
    paragraph(rule ?? failure.title, '  ');
    paragraph(`${firstLines(failure.message)}${failure.place ? ` (${failure.place})` : ''}`, '    ');
    if (rule !== undefined) paragraph(`test: ${failure.title}`, '    ');
  }
  if (failures.length > shown.length) say(`\n  and ${failures.length - shown.length} more`);
}

/** The beginning of a message, without the dump of two objects that an assertion may add. */
function firstLines(message = ''): string {
  return shortened(message.split('\n', 2).join(' '), MOST_CHARACTERS);
}

function openHint(exercise: Exercise): void {
  const open = workplace.hint(exercise);
  say();
  for (const [at, hint] of open.entries()) paragraph(`Hint ${at + 1} of ${exercise.hints.length}: ${hint}`);
}

async function film(exercise: Exercise): Promise<Showing | undefined> {
  if (scenarioOf(exercise) === undefined) {
    say('\nThis exercise has no film.');
    return undefined;
  }
  let shown: Showing | undefined;
  say('\nMaking the film …');
  try {
    shown = await show(exercise, workplace.read(exercise));
  } catch (error) {
    say(`\nThe film cannot be made: ${messageOf(error)}`);
    return undefined;
  }
  say();
  if (shown === undefined)
    paragraph('There is nothing to see: with your file, no rule is broken in the film.');
  else {
    say('Watch your code break the rule, second by second, while this runs:');
    say(`  ${shown.address}`);
  }
  return shown;
}

async function judgeOnce(exercise: Exercise): Promise<boolean> {
  say('\nJudging your file …');
  const verdict = await judge(exercise, workplace.read(exercise));
  tell(exercise, verdict);
  if (isPassed(verdict)) finish(exercise);
  return isPassed(verdict);
}

/** Names the next open exercise of the course, and after the last one the first that was left out. */
function finish(exercise: Exercise): void {
  workplace.finish(exercise);
  const at = EXERCISES.indexOf(exercise);
  const next = [...EXERCISES.slice(at), ...EXERCISES].find(other => !workplace.isDone(other));
  say(next ? `\nNext: npm run learn ${next.name}` : '\nThat was the last one. All exercises are done.');
}

/** Judges the file now and each time it is saved, until every test passes. */
async function attend(exercise: Exercise): Promise<void> {
  const file = workplace.fileOf(exercise);
  const input = createInterface({ input: process.stdin });
  let current = new AbortController();
  let screen: Promise<Showing | undefined> | undefined;
  await new Promise<void>(resolve => {
    const look = async () => {
      current.abort();
      const own = new AbortController();
      current = own;
      let verdict: Verdict;
      say('\nJudging your file …');
      try {
        verdict = await judge(exercise, workplace.read(exercise), own.signal);
      } catch (error) {
        // An editor may be replacing the file. The next save is judged.
        if (workplace.has(exercise)) say(`\nYour file could not be judged: ${messageOf(error)}`);
        return;
      }
      if (own.signal.aborted) return;
      tell(exercise, verdict);
      if (isPassed(verdict)) {
        finish(exercise);
        resolve();
        return;
      }
      say('\nSave the file to be judged again. Type "hint" or "film" for help, and "quit" to end.');
      if (exercise.kind === 'find the bug' && verdict.trouble === undefined) screen ??= film(exercise);
    };
    watchFile(file, { interval: PERIOD }, (now, before) => {
      if (now.mtimeMs !== before.mtimeMs) look();
    });
    input.on('line', async line => {
      const word = line.trim();
      if (word === 'hint') openHint(exercise);
      else if (word === 'film') {
        const last = screen;
        screen = last?.then(shown => shown?.close()).then(() => film(exercise)) ?? film(exercise);
      } else if (word === 'quit') resolve();
      else if (word !== '') say('Type "hint", "film" or "quit".');
    });
    look();
  });
  current.abort();
  unwatchFile(file);
  input.close();
  await (await screen)?.close();
}

async function main(args: readonly string[]): Promise<number> {
  const names = args.filter(arg => !arg.startsWith('-'));
  const flags = args.filter(arg => arg.startsWith('-'));
  const wrong = flags.find(flag => !FLAGS.includes(flag));
  if (flags.includes('--help') || wrong !== undefined || names.length > 1) {
    if (wrong !== undefined) console.error(`raftline: there is no flag ${wrong}`);
    console.error(USAGE);
    return flags.includes('--help') ? 0 : 2;
  }
  const [name] = names;
  if (name === undefined) {
    list();
    return 0;
  }
  const exercise = EXERCISES.find(other => other.name === name);
  if (exercise === undefined) {
    console.error(`raftline: there is no exercise ${name}; npm run learn lists them`);
    return 2;
  }
  if (flags.includes('--again') || !workplace.has(exercise)) workplace.setUp(exercise);
  if (flags.includes('--hint')) {
    openHint(exercise);
    return 0;
  }
  introduce(exercise);
  if (flags.includes('--once')) return (await judgeOnce(exercise)) ? 0 : 1;
  if (flags.includes('--film')) {
    const shown = await film(exercise);
    if (shown === undefined) return 0;
    await new Promise(() => {}); // Ctrl-C ends the process
  }
  await attend(exercise);
  return 0;
}

process.on('exit', () => rmSync(COPIES, { recursive: true, force: true, maxRetries: 5 }));
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
  process.on(signal, () => process.exit(128 + constants.signals[signal]));
process.exit(await main(process.argv.slice(2)));
