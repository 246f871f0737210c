import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { formatTable } from '../../lab/cluster/commands.ts';
import type { FaultCount } from './fault-runner.ts';
import { FAULTS, type FaultKind } from './faults.ts';
import { formatOutcomes } from './hosts/check.ts';
import type { RunResult } from './run.ts';
import type { Verdict } from './verdicts.ts';

const formatSeconds = (milliseconds: number) => `${(milliseconds / 1_000).toFixed(1)} s`;

/** Formats the one-page report of a run. `flags` reproduce its fault schedule. */
export function formatReport(result: RunResult, flags = ''): string {
  const { title, seed, nodes, milliseconds, faults, outcomes, notes, verdicts, applications } = result;
  const parts = [
    [`chaos: ${title}, ${nodes} nodes, seed ${seed}, ${formatSeconds(milliseconds)}`, ...notes].join('\n'),
    ...(faults === undefined ? [] : [formatTable(['fault', 'times', 'skipped', ''], faultRows(faults))]),
    ...(outcomes === undefined ? [] : [formatTable(['operation', ''], outcomeRows(outcomes))]),
    ...describeAvailability(result),
    applications === undefined
      ? formatTable(['check', 'times', 'failed'], verdicts.all.map(checkRow))
      : formatOutcomes(applications),
    ...verdicts.all.flatMap(({ name, failures }) => failures.map(message => `FAILED ${name}: ${message}`)),
    verdicts.allPassed ? 'nothing was violated' : debuggingHints(result, flags),
  ];
  return parts.join('\n\n');
}

function faultRows(faults: Readonly<Record<string, FaultCount>>): string[][] {
  const names = Object.keys(faults).sort() as FaultKind[];
  return names.map(name => {
    const { started, skipped } = faults[name] as FaultCount;
    return [name, String(started), skipped === 0 ? '' : String(skipped), FAULTS[name].description];
  });
}

/** One row for each operation: its outcomes, and how often each happened. */
function outcomeRows(outcomes: Readonly<Record<string, number>>): string[][] {
  const rows = new Map<string, string[]>();
  for (const [name, count] of Object.entries(outcomes)) {
    const [op = '', outcome] = name.split(' ');
    rows.getOrInsert(op, []).push(`${outcome} ${count}`);
  }
  return [...rows].map(([op, counts]) => [op, counts.join(', ')]);
}

function describeAvailability({ recoveries, longestWithout }: RunResult): string[] {
  if (recoveries === undefined || longestWithout === undefined) return [];
  const slowest = recoveries.length === 0 ? '-' : formatSeconds(Math.max(...recoveries));
  const outageText = `the longest time without service, during a fault or not, was ${formatSeconds(longestWithout)}`;
  return [`service: after each repair it was back within ${slowest}; ${outageText}`];
}

function checkRow({ name, times, failures }: Verdict): string[] {
  return [name, String(times), failures.length === 0 ? '' : 'FAILED'];
}

function debuggingHints({ directory }: RunResult, flags: string): string {
  const lines = [`${directory} has the data directory of each node.`];
  if (existsSync(join(directory, 'history.ndjson'))) {
    lines.push(
      'To read the log of a node:',
      `  npx raftline log --data ${directory}/n1`,
      `What a node printed is in ${directory}/n1.log, if it printed anything. history.ndjson has the operations of all`,
      'clients, revisions.ndjson every revision that a client saw, and w1.ndjson what the first watcher received.',
      'To see the operations on one key:',
      `  jq -c 'select(.key == "/contended/0/0")' ${directory}/history.ndjson`,
    );
  }
  if (flags !== '') lines.push(`To repeat these faults: npm run chaos -- ${flags}`);
  return lines.join('\n');
}
