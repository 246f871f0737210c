import { spread } from './measure.ts';
import { formatCount, formatRatio } from './report.ts';
import type { Run, WorkloadRow } from './workload-runs.ts';

export const WORKLOADS_TITLE = "Workloads of etcd's benchmark tool";
export const WORKLOADS_ABOUT =
  'Three nodes each, with the connections spread over all of them. Each cell has the ratio of raftline to etcd, ' +
  'followed by both measurements (raftline / etcd). "New cluster" is the first run after the start, and the other ' +
  'columns follow a warm-up. "!" marks a missed goal.';

/** The table is printed as Markdown, one row at a time. */
export const WORKLOADS_HEADER =
  '| workload (connections / clients) | goal | new cluster, operations per second | warm, operations per second | p99, ms | CPU per operation, µs | peak memory, MiB |\n' +
  '|---|---|---|---|---|---|---|';

const MIB = 1_048_576;

const formatFigure = (figure: number) => (figure < 10 ? figure.toPrecision(2) : formatCount(figure));

export function formatWorkloadRow({ name, goal, rounds }: WorkloadRow): string {
  const median = (pick: (round: WorkloadRow['rounds'][number]) => number) => spread(rounds.map(pick)).median;
  const ratioOf = (field: keyof Run) => median(({ raftline, etcd }) => raftline[field] / etcd[field]);
  const cell = (field: keyof Run, unit = 1) => {
    const ratio = ratioOf(field);
    if (!Number.isFinite(ratio)) return '';
    const figures = [median(({ raftline }) => raftline[field]), median(({ etcd }) => etcd[field])];
    return `**${formatRatio(ratio)}×** (${figures.map(figure => formatFigure(figure / unit)).join(' / ')})`;
  };
  const goalCell = `${goal}${ratioOf('opsPerSecond') < goal ? ' !' : ''}`;
  const cells = [
    name,
    goalCell,
    cell('newOpsPerSecond'),
    cell('opsPerSecond'),
    cell('p99'),
    cell('cpuPerOp'),
    cell('peakBytes', MIB),
  ];
  return `| ${cells.join(' | ')} |`;
}
