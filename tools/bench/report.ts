import type { FigureLine, MeasuredFigure } from './figures.ts';
import type { Measurement, Spread } from './measure.ts';
import type { Load, Table } from './tables.ts';

export interface MeasuredTable {
  readonly table: Table;
  readonly measurements: readonly Measurement[];
}

/** If a load generator uses more of a CPU than this, it may be the bottleneck itself. */
const MAX_LOAD_CPU_SHARE = 0.95;

const COLUMNS: readonly (readonly [string, number])[] = [
  ['', -34],
  ['ratio', 8],
  ['min…max', 15],
  ['goal', 8],
  ['ops/s', 10],
  ['p50 ms', 9],
  ['p99 ms', 9],
  ['p99.9 ms', 10],
  ['server CPU', 12],
  ['client CPU', 12],
];

const formatLine = (cells: readonly string[]): string =>
  COLUMNS.map(([, width], index) => {
    const cell = cells[index] ?? '';
    return width < 0 ? cell.padEnd(-width) : cell.padStart(width);
  }).join('');

const formatPercent = (share: number) => (Number.isNaN(share) ? '' : `${Math.round(share * 100)} %`);
export const formatCount = (number: number) => Math.round(number).toLocaleString('en');

export function formatRatio(number: number): string {
  return number.toFixed(number < 1 ? 2 : 1);
}

const formatRange = ({ min, max }: Spread) => `${formatRatio(min)}…${formatRatio(max)}`;

function describeLoad({ callers, depth, share }: Load): string {
  if (share !== undefined) return `${callers} callers, at a fixed rate`;
  if (depth > 1) return `${callers} × ${depth} pipelined`;
  return `${callers} caller${callers === 1 ? '' : 's'}`;
}

export function printLoad(load: Load, measurements: readonly Measurement[]): void {
  console.log(`\n${formatLine([describeLoad(load), ...COLUMNS.slice(1).map(([title]) => title)])}`);
  for (const measurement of measurements) console.log(formatLine(measurementCells(measurement)));
}

const isGoalMissed = ({ goal, ratio }: Measurement) => goal !== undefined && (ratio?.median ?? 0) < goal;

function measurementCells(measured: Measurement): string[] {
  const { row, opsPerSecond, p50, p99, p999, serverCpu, loadCpu, goal } = measured;
  return [
    row,
    measured.ratio === undefined ? '' : `${formatRatio(measured.ratio.median)} ×`,
    measured.ratio === undefined ? '' : formatRange(measured.ratio),
    goal === undefined ? '' : `${goal}${isGoalMissed(measured) ? ' !' : '  '}`,
    formatCount(opsPerSecond.median),
    p50.toFixed(3),
    p99.toFixed(3),
    p999.toFixed(3),
    formatPercent(serverCpu),
    `${formatPercent(loadCpu)}${loadCpu > MAX_LOAD_CPU_SHARE ? ' !' : '  '}`,
  ];
}

/** Explains the marks in the tables, if there are any. */
export function printRemarks(tables: readonly MeasuredTable[]): void {
  const measurements = tables.flatMap(({ measurements: tableMeasurements }) => tableMeasurements);
  if (measurements.some(({ loadCpu }) => loadCpu > MAX_LOAD_CPU_SHARE)) {
    console.log(
      '\n! in the column "client CPU": the load generator was the bottleneck, so the server may be faster than this',
    );
  }
  if (measurements.some(isGoalMissed)) {
    console.log('\n! after a goal: the goal was not reached in this run');
  }
}

export function printFigure(measured: FigureLine): void {
  const value = formatFigure(measured, measured.value.median).padStart(14);
  console.log(`${measured.name.padEnd(58)}${value}  ${formatFigureRange(measured)}`);
}

function formatFigure({ unit, digits }: FigureLine, value: number): string {
  return `${value.toLocaleString('en', { minimumFractionDigits: digits, maximumFractionDigits: digits })} ${unit}`;
}

function formatFigureRange(measured: FigureLine): string {
  const { value, goal } = measured;
  const rangeText = `(${formatFigure(measured, value.min)} … ${formatFigure(measured, value.max)})`;
  return goal === undefined ? rangeText : `${rangeText}, goal ${goal}`;
}

export function toMarkdown(
  tables: readonly MeasuredTable[],
  figures: readonly MeasuredFigure[],
  head: string,
): string {
  return [head, ...tables.map(tableInMarkdown), ...figures.map(figureInMarkdown)].join('\n\n').concat('\n');
}

function figureInMarkdown({ figure: { title, about }, lines }: MeasuredFigure): string {
  const rows = lines.map(
    measured =>
      `| ${measured.name} | **${formatFigure(measured, measured.value.median)}** ${formatFigureRange(measured)} |`,
  );
  return [`### ${title}\n\n${about}\n`, '| | |', '|---|---|', ...rows].join('\n');
}

function tableInMarkdown({ table, measurements }: MeasuredTable): string {
  const title = `### ${table.title}\n\n${table.about}`;
  return table.shows === 'latency'
    ? `${title}\n\n${latencyTable(measurements)}`
    : `${title}\n\n${ratioTable(table, measurements)}`;
}

function ratioTable({ rows, loads }: Table, measurements: readonly Measurement[]): string {
  const findMeasurement = (row: string, load: Load) =>
    measurements.find(m => m.row === row && m.callers === load.callers && m.depth === load.depth);
  return [
    `| | ${loads.map(describeLoad).join(' | ')} |`,
    `|---|${loads.map(() => '---|').join('')}`,
    ...rows.map(
      ({ name }) =>
        `| ${name} | ${loads.map(load => markdownCell(findMeasurement(name, load))).join(' | ')} |`,
    ),
  ].join('\n');
}

function markdownCell(measured: Measurement | undefined): string {
  if (measured === undefined) return '';
  const rate = `${formatCount(measured.opsPerSecond.median)}/s, ${measured.p50.toPrecision(2)} ms`;
  if (measured.ratio === undefined) return rate;
  return `**${formatRatio(measured.ratio.median)} ×** (${formatRange(measured.ratio)})<br>${rate}`;
}

function latencyTable(measurements: readonly Measurement[]): string {
  return [
    '| | requests/s | p50 ms | p99 ms | p99.9 ms |',
    '|---|---|---|---|---|',
    ...measurements.map(({ row, opsPerSecond, p50, p99, p999 }) => {
      const times = [p50, p99, p999].map(time => time.toPrecision(2)).join(' | ');
      return `| ${row} | ${formatCount(opsPerSecond.median)} | ${times} |`;
    }),
  ].join('\n');
}
