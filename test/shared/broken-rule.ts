/** The end of a failed run of a stage. One mistake fails many tests, and a student needs the most basic of them. */

import { existsSync, readFileSync } from 'node:fs';
import { wrap } from '../../cli/program/layout.ts';
import { countsAsRule, violatedPropertyOf } from '../../lab/exercises/choices.ts';
import { subjectOf, withoutAdvice } from '../../lab/exercises/findings.ts';
import { MAX_LINE_CHARS } from '../../lab/exercises/report.ts';
import { ruleOf } from '../../lab/exercises/rules.ts';
import type { ReactionReport } from '../../lab/exercises/test-worker.ts';
import { truncateText } from '../../src/wire/text.ts';

/** A failed test. An error from a worker has lost its class, and keeps only its enumerable fields. */
export interface Failure {
  readonly title: string;
  /** The titles of the suites around it. */
  readonly suite?: string;
  /** The name of its file, as `npm test` takes it. */
  readonly file: string;
  readonly error: Error & {
    readonly reaction?: ReactionReport;
    readonly scenario?: string;
    readonly history?: readonly string[];
    readonly property?: string;
    readonly expected?: unknown;
    readonly actual?: unknown;
  };
}

const LABEL_CHARS = 10;
const MAX_TEXT_CHARS = 240;
const MAX_FIELD_LINES = 8;
/** What several broken rules have in common often points to the mistake. */
const MAX_OTHER_RULES = 3;
/** The stack frame of a test's own function. */
const TEST_FRAME = /at (?:async )?Context\.<anonymous> \((.+\.ts):(\d+):\d+\)/;
const RAFT_FRAME = /(?<=[( ])(?:stages|src[\\/]raft)[\\/]\S+\.ts:\d+/;

/** The kinds of failures, from those that isolate one rule to those that any mistake can cause. */
const KINDS: readonly ((failure: Failure) => boolean)[] = [
  ({ error }) => error.reaction !== undefined && error.scenario === undefined && error.cause === undefined,
  failure => failsOwnAssertion(failure) && failure.file.endsWith('/paper'),
  failsOwnAssertion,
  failure => violatedRule(failure) !== undefined,
  ({ error }) => error.reaction !== undefined,
  () => true,
];

/** False if the failure shows only that the code differs from ours. */
export function breaksRule({ suite = '', title, error }: Failure): boolean {
  return countsAsRule(`${suite} ${title}`, violatedPropertyOf(error));
}

/** Within a file, the order stays: its first tests are the basic ones. */
export function mostBasicFirst<Item extends Failure>(failures: readonly Item[]): Item[] {
  const rankOf = (failure: Failure) =>
    breaksRule(failure) ? KINDS.findIndex(isKind => isKind(failure)) : KINDS.length;
  return failures.toSorted((a, b) => rankOf(a) - rankOf(b) || a.file.localeCompare(b.file));
}

/** The history that the search found, if any, and then the most basic failure. */
export function describeBrokenRule(allFailures: readonly Failure[]): string[] {
  const failures = allFailures.filter(breaksRule);
  const [failure, ...others] = mostBasicFirst(failures);
  if (failure === undefined) return [];
  const history = failures.find(({ error }) => error.history !== undefined)?.error.history;
  const { title, file, error } = failure;
  const [, path, line] = TEST_FRAME.exec(error.stack ?? '') ?? [];
  const otherTitles = [...new Set(others.map(other => other.title))].filter(other => other !== title);
  const isInTestFile = path?.endsWith('.test.ts') === true;
  const fields = {
    rule: violatedRule(failure) ?? title,
    subject: failure.suite || undefined,
    ...(error.reaction ?? {
      steps: isInTestFile ? sourceUpTo(path, Number(line)) : undefined,
      checked: subjectOf(error),
      ...outcomeOf(error),
    }),
    thrown: RAFT_FRAME.exec(`${causeOf(error)?.stack}\n${error.stack}`)?.[0],
    test: error.scenario ?? (isInTestFile ? `${path}:${line}` : `test/${file}.test.ts`),
  };
  return [
    ...(history === undefined ? [] : [...history, '']),
    failures.length === 1 ? 'The broken rule:' : `The most basic of the ${failures.length} failures:`,
    ...Object.entries(fields).flatMap(([label, text]) =>
      text === undefined ? [] : labelled(label, withoutAdvice(text, error)),
    ),
    ...otherTitles.slice(0, MAX_OTHER_RULES).flatMap(other => labelled('also', other)),
  ];
}

/** If a test fails in a function that sets it up, its title says nothing about the mistake. */
function failsOwnAssertion({ error: { stack = '', cause } }: Failure): boolean {
  return cause === undefined && TEST_FRAME.test(/^ +at (?!.*node_modules).*/m.exec(stack)?.[0] ?? '');
}

function causeOf({ cause }: Error): Failure['error'] | undefined {
  return cause as Failure['error'] | undefined;
}

function violatedRule({ error }: Failure): string | undefined {
  return ruleOf({ property: violatedPropertyOf(error) });
}

/** Chai's message states the comparison, but abbreviates large values. */
function outcomeOf({ message, expected, actual }: Failure['error']): Record<string, string> {
  const isEquality = /to (deeply )?equal|, but got /.test(message) && expected !== undefined;
  if (!isEquality) return { actual: message.replace(/^.+?: (?=expected )/, '') };
  const property = /property '(\w+)' of/.exec(message)?.[1];
  const format = (value: unknown) => {
    // Mocha has turned values of the same type into texts, with a line for each member.
    const text = typeof value === 'string' ? value.replace(/\n\s*/g, ' ') : String(JSON.stringify(value));
    return property === undefined ? text : `${property} ${text}`;
  };
  return { expected: format(expected), actual: format(actual) };
}

/** The last lines of a test up to the one that failed, which show how it reached its state. */
function sourceUpTo(path: string, line: number): string | undefined {
  if (!existsSync(path)) return undefined;
  const before = readFileSync(path, 'utf8').split('\n').slice(0, line);
  const lines = before
    .slice(before.slice(0, -1).findLastIndex(text => /\bit\(/.test(text)) + 1)
    .slice(-MAX_FIELD_LINES);
  const indent = Math.min(...lines.filter(text => text !== '').map(text => text.search(/\S/)));
  return lines.map(text => text.slice(indent)).join('\n');
}

/** A text of several lines keeps them, and another is wrapped. */
function labelled(label: string, text: string): string[] {
  const lines = text.includes('\n')
    ? text.split('\n')
    : wrap(truncateText(text, MAX_TEXT_CHARS), MAX_LINE_CHARS);
  return lines
    .slice(0, MAX_FIELD_LINES)
    .map((line, index) => `  ${(index === 0 ? `${label}:` : '').padEnd(LABEL_CHARS)}${line}`);
}
