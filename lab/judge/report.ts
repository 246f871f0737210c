import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { alignColumns } from '../../cli/program/layout.ts';
import { colourise } from '../../cli/program/output.ts';
import { escapeControls } from '../../src/wire/text.ts';
import { type ClientOperation, describeOperation } from './history.ts';
import type { CheckResult, Failure } from './judge.ts';
import { describeState, formatSeconds, type OutputLine, type Step } from './recording.ts';
import { PROPERTIES } from './violation.ts';

const MAX_OUTPUT_LINES = 200;
const MAX_OUTPUT_LINE_LENGTH = 300;
/** The text report shows only the end of each list. The timeline has more. */
const MAX_PRINTED_STEPS = 25;
const MAX_PRINTED_OUTPUT_LINES = 8;
/** When a program crashes or does not start, its output is the explanation. */
const MAX_PRINTED_CRASH_LINES = 30;

/** The explanation of a failure, as `--json` prints it. Times are milliseconds since the cluster was started. */
export interface FailureReport {
  readonly check: string;
  readonly title: string;
  readonly property: string;
  readonly source: string;
  readonly message: string;
  readonly hint: string;
  readonly at: number;
  readonly operations: readonly ClientOperation[];
  /** The injected faults, and the elections that were observed. */
  readonly events: readonly Step[];
  readonly output: Readonly<Record<string, readonly OutputLine[]>>;
  readonly data: string;
  readonly timeline: string;
  readonly repeat: string;
}

export function buildReport({ check }: CheckResult, failure: Failure, repeat: string): FailureReport {
  const { violation, recording, nodes, at, directory } = failure;
  const elections = recording.states
    .filter(({ role }) => role === 'leader')
    .map(state => ({ at: state.at, text: `${state.node} is ${describeState(state)}` }));
  const outputOf = (id: string) =>
    recording
      .outputOf(id)
      .slice(-MAX_OUTPUT_LINES)
      .map(line => ({ ...line, text: stripVTControlCharacters(line.text.slice(0, MAX_OUTPUT_LINE_LENGTH)) }));
  return {
    check: check.name,
    title: check.title,
    property: PROPERTIES[violation.property].name,
    source: PROPERTIES[violation.property].source,
    message: violation.message,
    hint: violation.evidence.hint ?? check.hint,
    at,
    operations: violation.evidence.operations ?? [],
    events: [...recording.steps, ...elections].sort((a, b) => a.at - b.at),
    output: Object.fromEntries(nodes.filter(id => recording.stateOf(id)).map(id => [id, outputOf(id)])),
    data: directory,
    timeline: join(directory, 'timeline.html'),
    repeat,
  };
}

export function formatResult({ check, failure }: CheckResult): string {
  const verdict = failure === undefined ? colourise('good', 'pass') : colourise('bad', 'FAIL');
  return `${verdict}  ${check.stage} ${check.name.padEnd(18)}  ${check.title}`;
}

export function formatReport(report: FailureReport): string {
  const { property, source, message, hint, operations, events, output } = report;
  const isCrash = property === PROPERTIES.crash.name || property === PROPERTIES.startup.name;
  const operationRows = operations.map(operation => [
    `${formatSeconds(operation.start)} to ${operation.end === undefined ? '…' : formatSeconds(operation.end)}`,
    operation.node,
    describeOperation(operation),
  ]);
  const outputSections = Object.entries(output).map(([id, lines]) =>
    section(
      `Output of ${id}`,
      formatTimed(lines, isCrash ? MAX_PRINTED_CRASH_LINES : MAX_PRINTED_OUTPUT_LINES),
    ),
  );
  const locations = [
    ['timeline', report.timeline],
    ['node data', report.data],
    ['repeat', report.repeat],
  ];
  return [
    section(`Violated: ${property} (${source})`, message.split('\n')),
    section('Operations', alignColumns(operationRows)),
    section(
      'What happened',
      formatTimed([...events, { at: report.at, text: 'the check fails' }], MAX_PRINTED_STEPS),
    ),
    ...outputSections,
    section('What to check', hint.split(/(?<=\.) (?=[A-Z])/)),
    section('More', alignColumns(locations)),
  ].join('');
}

function formatTimed(lines: readonly Step[], max: number): string[] {
  const shown = lines.slice(-max).map(({ at, text }) => `${formatSeconds(at).padStart(8)}  ${text}`);
  return lines.length > max ? ['(earlier lines are in the timeline)', ...shown] : shown;
}

/** Empty without lines. The lines may come from the program, so they must not control the terminal. */
function section(heading: string, lines: readonly string[]): string {
  if (lines.length === 0) return '';
  const body = lines.map(line => `  ${escapeControls(line.replaceAll('\t', '  '))}\n`);
  return `\n${colourise('heading', heading)}\n${body.join('')}`;
}
