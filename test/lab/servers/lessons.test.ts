/** Follows "Try it" and "What still breaks" of each stage's README at a terminal, and compares what they show. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { long, sample } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';
import { hasNetcat, hasTerminal, NO_NETCAT, NO_TERMINAL, ROOT, RunningLab } from './lab-terminal.ts';

const LESSONS = readdirSync(join(ROOT, 'stages')).filter(name => /^\d-/.test(name));
const FIRST_STAGE_WITH_ELECTIONS = 6;

/** A line that starts with `$ ` or `lab> `, and the output that the lesson shows below it. */
interface Step {
  readonly prompt: string;
  readonly command: string;
  readonly shown: string[];
}

function stepsOf(lesson: string): Step[] {
  const page = readFileSync(join(ROOT, 'stages', lesson, 'README.md'), 'utf8');
  const sections = page.split(/^## /m).filter(text => /^(?:Try it|What still breaks)\n/.test(text));
  expect(sections).to.have.length(2);
  const steps: Step[] = [];
  for (const [, block = ''] of sections.join('').matchAll(/^```\w*\n([\s\S]*?)\n```$/gm)) {
    expect(block, 'a block starts with a command').to.match(/^(?:\$|lab>) /);
    for (const line of block.split('\n')) {
      const [, prompt, command = ''] = /^(\$|lab>) (.*)/.exec(line) ?? [];
      if (prompt === undefined) steps.at(-1)?.shown.push(line);
      else steps.push({ prompt, command, shown: [] });
    }
  }
  return steps;
}

const isNarration = (line: string) => line.startsWith('  ');
const isDebugLine = (line: string) => line.includes(' raftline:');

/** `…` stands for any text. Where there are elections, an id stands for any id. */
function patternOf(line: string, stage: number): string {
  let pattern = line.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&').replaceAll('…', '.*');
  // On a busy machine, the narration groups nodes and entries differently, and an extra election shifts the numbers.
  if (isNarration(line)) {
    pattern = pattern
      .replace(
        /^ {2}n\d(?:, n\d)* (?:stores?|appl(?:y|ies))\b/,
        '  (?:n\\d, )*n\\d (?:stores?|appl(?:y|ies))',
      )
      .replace(/\b(?:entry \d+|entries \d+ to \d+)(?::.*)?/, '(?:entry|entries) \\d+.*')
      .replace(/\bterm \d+/, 'term \\d+');
  }
  return stage < FIRST_STAGE_WITH_ELECTIONS ? pattern : pattern.replace(/\bn\d\b/g, 'n\\d');
}

/** Reads wait for a follower to catch up, and plain writes for a leader. Nothing else may be sent twice. */
const REPEATABLE = /^(?:@\w+ )?(?:get|set) |^(?:grep|head) |"op":"get"[^{]*$|\bseq \d+ /;

async function follow(lab: RunningLab, stage: number, { prompt, command, shown }: Step): Promise<void> {
  const line = lab.withOwnPorts(command).replace(/\bDIR\b/g, lab.data);
  const replies = shown.filter(text => !isNarration(text) && !isDebugLine(text));
  const patterns = replies.map(text => patternOf(text, stage));
  // The shell's output is shown whole. At the prompt, other lines may come in between.
  const expected = new RegExp(prompt === '$' ? `^${patterns.join('\n')}\n?$` : patterns.join('\n[^]*'));
  const start = lab.output.length;
  let output = '';
  await eventually(
    () => `${line} prints ${expected}, and not\n${output}`,
    async () => {
      output = await (prompt === '$' ? lab.runInShell(line) : lab.type(line));
      if (!REPEATABLE.test(command)) expect(output, line).to.match(expected);
      return expected.test(output);
    },
  );
  await waitForLines(
    lab,
    stage,
    shown.filter(text => !replies.includes(text)),
    start,
  );
}

async function waitForLines(
  lab: RunningLab,
  stage: number,
  lines: readonly string[],
  start: number,
): Promise<void> {
  for (const line of lines) {
    const pattern = new RegExp(`${patternOf(line, stage)}$`, 'm');
    await eventually(
      () => `the lab prints ${pattern} after\n${lab.output.slice(start)}`,
      () => pattern.test(lab.output.slice(start)),
    );
  }
}

describe('the lessons', () => {
  const startLab = RunningLab.forEachTest();

  it('each starts its own stage in the lab, and never the production server', () => {
    expect(LESSONS).to.have.length(9);
    for (const lesson of LESSONS) {
      const [first, ...others] = stepsOf(lesson).map(({ command }) => command);
      expect(first).to.match(new RegExp(`npm start ${lesson[0]}$`));
      expect(others.join('\n'), lesson).not.to.match(/\bnpm\b|\braftline (?:serve|lab)\b/);
    }
  });

  for (const lesson of sample(LESSONS, 5)) {
    long.it(`the commands of ${lesson} print what its README shows`, async function () {
      this.timeout(180_000);
      const stage = Number(lesson[0]);
      const [first, ...steps] = stepsOf(lesson);
      if (!hasTerminal()) skip(this, NO_TERMINAL);
      const needsNc = steps.some(({ command }) => command.includes('| nc '));
      if (needsNc && !hasNetcat()) skip(this, NO_NETCAT);
      const [, debug = ''] = /^DEBUG='(.*)' /.exec(first?.command ?? '') ?? [];
      const lab = await startLab([String(stage)], { isTerminal: true, env: { DEBUG: debug } });
      await waitForLines(lab, stage, first?.shown ?? [], 0);
      for (const step of steps) await follow(lab, stage, step);
      expect(await lab.quit()).to.equal(0);
    });
  }
});
