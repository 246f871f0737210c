import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect } from 'chai';
import { stop as stopEsbuild } from 'esbuild';
import { EXERCISES } from '../../../lab/exercises/catalog.ts';
import { RULE_MARKER } from '../../../lab/exercises/chapter.ts';
import {
  brokenSourceOf,
  directoryOf,
  type Exercise,
  fileOf,
  PROJECT_ROOT,
  rebaseImports,
  scenarioOf,
  sourceOf,
  testsOf,
} from '../../../lab/exercises/exercise.ts';
import {
  isPassed,
  judge,
  runInWorker,
  SCRATCH_DIR,
  sourcesOf,
  type Verdict,
} from '../../../lab/exercises/judge.ts';
import { serveReplay } from '../../../lab/exercises/replay.ts';
import { ruleOf } from '../../../lab/exercises/rules.ts';
import { tsconfigFor } from '../../../lab/exercises/workspace.ts';
import { parseRoute } from '../../../lab/web/address.ts';
import { importCopy } from '../../../sim/mutants/loader.ts';
import { SCENARIOS } from '../../../sim/scenarios/scenarios.ts';
import { full, long, sample, slow } from '../../shared/long.ts';

/** Judges a text as if it were the learner's file. */
function verdictFor(exercise: Exercise, text: string): Promise<Verdict> {
  return judge(exercise, { text, directory: directoryOf(exercise), path: fileOf(exercise) });
}

/** Alternative correct solutions: the code of the rule, and its replacement. */
const OTHER_SOLUTIONS: readonly (readonly [name: string, code: string])[] = [
  [
    '0/get',
    'const { key } = request;\nreturn { ok: true, rev: keys.rev, key, ...(keys.get(key) ?? ABSENT_ENTRY) };',
  ],
  ['2/majority', 'if ((proposal.written.size + 1) * 2 > clusterSize) {'],
  [
    '3/varint',
    `  let end = from;
  while ((bytes[end] ?? 0) >= 128) end += 1;
  return [[...bytes.subarray(from, end + 1)].reduceRight((sum, byte) => sum * 128 + (byte % 128), 0), end + 1];`,
  ],
  [
    '4/consistency-check',
    'const before = log.termAt(prevIndex);\n    const isSame = before !== undefined && before === prevTerm;\n    if (!isSame) {',
  ],
  [
    '4/conflict',
    `let firstNewOffset = 0;
    while (firstNewOffset < entries.length && log.termAt(prevIndex + 1 + firstNewOffset) === entries[firstNewOffset]?.term)
      firstNewOffset += 1;
    if (firstNewOffset === entries.length) firstNewOffset = -1;`,
  ],
  ['4/majority', '  return values.toSorted((a, b) => b - a)[Math.floor(values.length / 2)] ?? 0;'],
  ['6/election-timeout', 'this.#electionTimeout = Math.round(electionTicks * (1 + this.#random()));'],
  ['6/one-vote', 'const canVote = state.votedFor === null || state.votedFor === from;'], // Figure 2, word for word
  [
    '6/up-to-date',
    'return lastTerm === lastEntry.term ? lastIndex >= lastEntry.index : lastTerm > lastEntry.term;',
  ],
  ['7/log-retention', 'if (isHeldFor(id)) return [matchIndex];\n      return [];'],
  ['8/joint', 'const sets = [voters, old].filter(set => set !== undefined);\n  return new Quorum(...sets);'],
];

describe('the exercises', () => {
  after(async () => {
    rmSync(SCRATCH_DIR, { recursive: true, force: true });
    await stopEsbuild();
  });

  slow.it('every exercise matches a location in the source, and its tests exist', () => {
    for (const exercise of EXERCISES) {
      expect(brokenSourceOf(exercise), exercise.name).to.not.equal(sourceOf(exercise));
      for (const selection of testsOf(exercise)) {
        if ('scenario' in selection) {
          expect(SCENARIOS.map(({ name }) => name)).to.include(selection.scenario);
          continue;
        }
        const text = readFileSync(join(PROJECT_ROOT, 'test', `${selection.file}.test.ts`), 'utf8');
        for (const title of selection.titles ?? []) expect(text, exercise.name).to.include(title);
      }
    }
  });

  it('a write-the-rule exercise marks where the code goes, and a bug exercise does not reveal the location', () => {
    for (const exercise of EXERCISES) {
      const lines = brokenSourceOf(exercise).split('\n');
      expect(lines.filter(line => / ;?$/.test(line))).to.deep.equal([]);
      const rule = lines.findIndex(line => line.includes(RULE_MARKER));
      expect(rule !== -1, exercise.name).to.equal(exercise.kind !== 'find the bug');
      if (rule !== -1)
        expect(lines[rule - 1], 'no other comment gives the rule away').to.not.match(/^ *\/\/ /);
    }
  });

  it('a prompt names no function that the solution has to call, and no hint contains a line of the solution', () => {
    const callsIn = (code: string) => [...code.matchAll(/(\w+)\(/g)].map(([, name = '']) => name);
    for (const exercise of EXERCISES) {
      if (exercise.kind !== 'write the rule') continue;
      const { name, title, paper, story, rule, hints, code, stub } = exercise;
      const prompt = [title, paper, story, rule].join('\n');
      const quotedCode = `${story} ${rule}`.match(/`[^`]+`/g)?.join(' ') ?? '';
      expect(quotedCode, `${name} quotes only names`).to.not.match(/[(=<>?]/);
      for (const call of callsIn(code).filter(called => !callsIn(stub).includes(called)))
        expect(quotedCode, name).to.not.match(new RegExp(`\\b${call}\\b`));
      // The expression of each line, without the declaration or assignment around it.
      const expressions = code
        .split('\n')
        .map(line => line.replace(/^.*? = |^\s*(?:return|if \(|:)|[;){ ]+$/g, '').trim());
      for (const expression of expressions.filter(text => text.length > 20))
        expect([prompt, ...hints].join('\n'), name).to.not.include(expression);
    }
  });

  it('exercise names are unique, and sorted by stage', () => {
    const names = EXERCISES.map(({ name }) => name);
    expect(new Set(names)).to.have.property('size', names.length);
    const stages = names.map(name => Number.parseInt(name, 10));
    expect(stages).to.deep.equal(stages.toSorted((a, b) => a - b));
  });

  it('an exercise of stages 0 to 3 opens a file of its own stage, or at stage 0 of the core', () => {
    for (const exercise of EXERCISES.filter(({ name }) => /^[0-3]/.test(name)))
      expect(fileOf(exercise), exercise.name).to.match(
        exercise.name[0] === '0' ? /^src\/kv\// : new RegExp(`^stages/${exercise.name[0]}-`),
      );
  });

  it('the README of each stage links to its exercises', () => {
    const stages = readdirSync(join(PROJECT_ROOT, 'stages'));
    for (const { name } of EXERCISES) {
      const stage = stages.find(directory => directory.startsWith(`${name[0]}-`)) ?? '';
      const page = readFileSync(join(PROJECT_ROOT, 'stages', stage, 'README.md'), 'utf8');
      expect(page).to.match(new RegExp(`npm run learn ${name}\\b`));
    }
  });

  slow.it("the settings for a learner's file report its type errors", () => {
    const root = join(SCRATCH_DIR, 'types');
    mkdirSync(root, { recursive: true });
    writeFileSync(join(root, 'tsconfig.json'), tsconfigFor('term.ts'));
    writeFileSync(join(root, 'term.ts'), "export const term: number = '1';\n");
    const compiler = join(PROJECT_ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
    const { stdout } = spawnSync(process.execPath, [compiler, '-p', root], { encoding: 'utf8' });
    expect(stdout).to.include('term.ts(1,14): error TS2322');
  });

  long.it('every starter file compiles', function () {
    this.timeout(120_000);
    const directory = `.raftline/learn/types-${process.pid}`;
    const root = join(PROJECT_ROOT, directory);
    try {
      const files = EXERCISES.map(exercise => {
        const name = `${exercise.name.replace('/', '-')}-${basename(fileOf(exercise))}`;
        mkdirSync(root, { recursive: true });
        writeFileSync(
          join(root, name),
          rebaseImports(brokenSourceOf(exercise), directoryOf(exercise), directory),
        );
        return name;
      });
      writeFileSync(join(root, 'tsconfig.json'), tsconfigFor(...files));
      const compiler = join(PROJECT_ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
      expect(execFileSync(process.execPath, [compiler, '-p', root], { encoding: 'utf8' })).to.equal('');
    } finally {
      rmSync(root, { recursive: true, force: true });
    }
  });

  long.it(
    'the replay of a bug exercise names the violated invariant, and its page includes the learner’s file',
    async () => {
      const exercise = EXERCISES.find(({ name }) => name === '6/old-votes') as Exercise;
      const text = `${brokenSourceOf(exercise)}// a line of the learner\n`;
      const replay = await serveReplay(exercise, {
        text,
        directory: directoryOf(exercise),
        path: fileOf(exercise),
      });
      try {
        expect(replay?.violation).to.include('a leader was elected by a majority');
        const source = await fetch(new URL('stages/6-election/election.ts.txt', replay?.address));
        expect(await source.text()).to.include('a line of the learner');
        const { hash } = new URL(replay?.address ?? '');
        expect(parseRoute(hash)).to.include({ show: 'film', of: scenarioOf(exercise) });
      } finally {
        await replay?.close();
      }
    },
  );

  long.it('the replay of a broken rule ends with the violation', async () => {
    const exercise = EXERCISES.find(({ name }) => name === '6/old-votes') as Exercise;
    const text = brokenSourceOf(exercise);
    const attempt = { text, directory: directoryOf(exercise), path: fileOf(exercise) };
    const { Replay } = await importCopy<typeof import('../../../lab/web/replay.ts')>(
      'lab/web/replay.ts',
      sourcesOf(exercise, attempt),
    );
    const replay = new Replay(scenarioOf(exercise) ?? '');
    replay.goTo(replay.end);
    const { leaders, events } = replay.scene;
    expect(leaders.map(({ id }) => id)).to.deep.equal(['n1']);
    expect(events.at(-1)).to.include({ kind: 'alarm' });
  });

  long.it('a failed random schedule is explained by the rule that it violates', async () => {
    const exercise = EXERCISES.find(({ name }) => name === '6/two-leaders') as Exercise;
    const attempt = {
      text: brokenSourceOf(exercise),
      directory: directoryOf(exercise),
      path: fileOf(exercise),
    };
    // A run ends soon after its first failure, so a busy machine would not get from the other tests to these.
    const tests = testsOf(exercise).filter(test => 'file' in test && test.file.endsWith('/schedules'));
    const { failures } = await runInWorker({
      sources: sourcesOf(exercise, attempt),
      tests,
      path: attempt.path,
    });
    const [schedule] = failures;
    expect(schedule && ruleOf(schedule)).to.match(/^A node persists its term, its vote/);
  });

  slow.it("the search of all short histories runs the learner's chapter", async () => {
    const exercise = EXERCISES.find(({ name }) => name === '6/chapter') as Exercise;
    const { failures } = await runInWorker({
      sources: { [fileOf(exercise)]: brokenSourceOf(exercise) },
      tests: [{ file: 'stages/6-election/search' }],
      path: fileOf(exercise),
    });
    expect(failures[0]?.message).to.include('is not written yet');
  });

  long.describe('each exercise', () => {
    // An exercise with an alternative solution is checked with that solution instead.
    const others = new Set(OTHER_SOLUTIONS.map(([name]) => name));
    const rest = EXERCISES.filter(({ name, kind }) => !others.has(name) && kind !== 'write the chapter');
    for (const file of sample([...new Set(rest.map(fileOf))], 3)) {
      it(`the production code of ${file} passes its exercises`, async () => {
        const exercises = rest.filter(exercise => fileOf(exercise) === file);
        const combined = { ...(exercises[0] as Exercise), tests: exercises.flatMap(testsOf) };
        const verdict = await verdictFor(combined, sourceOf(combined));
        expect(verdict.error, verdict.error).to.equal(undefined);
        expect(verdict.failures).to.deep.equal([]);
        expect(isPassed(verdict)).to.equal(true);
      });
    }

    /** Finds the named exercise, and returns it with its source, in which `code` replaces the rule. */
    const exerciseWithSolution = (name: string, code: string) => {
      const exercise = EXERCISES.find(other => other.name === name);
      if (exercise?.kind !== 'write the rule') throw new Error(`${name} has no rule to write`);
      return { exercise, text: sourceOf(exercise).replace(exercise.code, () => code) };
    };

    it('a failure reports the line number of an exception, even if paths contain backslashes', async () => {
      const stack = 'Error: mine\n    at C:\\raftline\\src\\kv\\operations.ts:7:3';
      const code = `throw Object.assign(new Error('mine'), { stack: ${JSON.stringify(stack)} });`;
      const { exercise, text } = exerciseWithSolution('0/get', code);
      const [failure] = (await verdictFor(exercise, text)).failures;
      expect(failure?.location).to.equal('src/kv/operations.ts:7');
    });

    for (const [name, code] of OTHER_SOLUTIONS) {
      full.it(`another correct solution passes ${name}`, async () => {
        const { exercise, text } = exerciseWithSolution(name, code);
        const verdict = await verdictFor(exercise, text);
        expect(verdict.error).to.equal(undefined);
        expect(verdict.failures).to.deep.equal([]);
        expect(isPassed(verdict)).to.equal(true);
      });
    }
  });
});
