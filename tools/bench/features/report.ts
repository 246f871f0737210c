import { formatCount } from '../report.ts';
import { type Cost, cpuMsOf } from './cost.ts';
import { MAX_RATIOS, nameOf, type Row } from './row.ts';

export type MeasuredRow =
  | { readonly row: Row; readonly usual: Cost; readonly large: Cost }
  | { readonly row: Row; readonly error: string };

const TITLES = [
  'row',
  'size',
  'CPU ratio',
  'bound',
  'nodes, ms',
  'client, ms',
  'first run, ms',
  'nodes, MiB',
  'client, MiB',
  'memory ratio',
];

const peakBytesOf = ({ nodes, client }: Cost) => nodes.peakBytes + client.peakBytes;

/** A row's ratio relative to its bound, so above 1 if it misses the bound. A row that failed is the worst. */
export function excessOf(measured: MeasuredRow): number {
  if ('error' in measured) return Number.MAX_VALUE;
  return cpuMsOf(measured.large) / cpuMsOf(measured.usual) / MAX_RATIOS[measured.row.grows];
}

export const missesBound = (measured: MeasuredRow): boolean => !(excessOf(measured) <= 1);

export function worstFirst(rows: readonly MeasuredRow[]): MeasuredRow[] {
  return rows.toSorted((a, b) => excessOf(b) - excessOf(a));
}

const formatMs = (ms: number) => (ms < 10 ? ms.toFixed(ms < 1 ? 2 : 1) : formatCount(ms));
const formatMebibytes = (bytes: number) => formatCount(bytes / 1_048_576);

function cellsOf(measured: MeasuredRow): string[] {
  const { row } = measured;
  const head = [nameOf(row), formatCount(row.usualSize)];
  const bound = `${MAX_RATIOS[row.grows]}${missesBound(measured) ? ' !' : ''}`;
  if ('error' in measured) return [...head, 'failed', bound];
  const { usual, large } = measured;
  const ratio = (read: (cost: Cost) => number) => (read(large) / read(usual)).toFixed(2);
  const both = (read: (cost: Cost) => number, format: (amount: number) => string) =>
    read(large) === 0 ? '' : `${format(read(usual))} → ${format(read(large))}`;
  return [
    ...head,
    ratio(cpuMsOf),
    bound,
    both(({ nodes }) => nodes.cpuMs, formatMs),
    both(({ client }) => client.cpuMs, formatMs),
    both(({ firstMs }) => firstMs, formatMs),
    both(({ nodes }) => nodes.peakBytes, formatMebibytes),
    both(({ client }) => client.peakBytes, formatMebibytes),
    ratio(peakBytesOf),
  ];
}

/** A Markdown table with aligned columns, followed by the errors. */
export function formatFeatures(rows: readonly MeasuredRow[]): string {
  const body = worstFirst(rows).map(cellsOf);
  const widths = TITLES.map((title, column) =>
    Math.max(title.length, ...body.map(cells => cells[column]?.length ?? 0)),
  );
  const formatLine = (cells: readonly string[]) =>
    `| ${widths.map((width, column) => (cells[column] ?? '')[column === 0 ? 'padEnd' : 'padStart'](width)).join(' | ')} |`;
  const errors = rows.flatMap(measured =>
    'error' in measured ? `- ${nameOf(measured.row)}, ${measured.error}` : [],
  );
  return [
    ...[TITLES, widths.map(width => '-'.repeat(width)), ...body].map(formatLine),
    '',
    `Rows that failed or are above their bound (!): ${rows.filter(missesBound).length} of ${rows.length}.`,
    ...errors,
  ].join('\n');
}
