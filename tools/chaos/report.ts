import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { table } from '../../lab/cluster/commands.ts';
import { FAULTS, type FaultKind } from './faults.ts';
import type { Result } from './run.ts';
import type { FaultCount } from './storm.ts';
import type { Verdict } from './verdicts.ts';

const seconds = (milliseconds: number) => `${(milliseconds / 1_000).toFixed(1)} s`;

/** The report of a run, on one page. `flags` repeat its faults. */
export function reportOf(result: Result, flags = ''): string {
  const { title, seed, nodes, milliseconds, faults, outcomes, notes, verdicts } = result;
  const parts = [
    [`chaos: ${title}, ${nodes} nodes, seed ${seed}, ${seconds(milliseconds)}`, ...notes].join('\n'),
    ...(faults === undefined ? [] : [table(['fault', 'times', 'skipped', ''], faultRows(faults))]),
    ...(outcomes === undefined ? [] : [table(['operation', ''], outcomeRows(outcomes))]),
    ...serviceOf(result),
    table(['check', 'times', 'failed'], verdicts.all.map(checkRow)),
    ...verdicts.all.flatMap(({ name, failures }) => failures.map(words => `FAILED ${name}: ${words}`)),
    verdicts.isSound ? 'nothing was violated' : howToLook(result, flags),
  ];
  return parts.join('\n\n');
}

function faultRows(faults: Readonly<Record<string, FaultCount>>): string[][] {
  const names = Object.keys(faults).sort() as FaultKind[];
  return names.map(name => {
    const { begun, skipped } = faults[name] as FaultCount;
    return [name, String(begun), skipped === 0 ? '' : String(skipped), FAULTS[name].about];
  });
}

/** One row for each operation: its outcomes, and how often each happened. */
function outcomeRows(outcomes: Readonly<Record<string, number>>): string[][] {
  const rows = new Map<string, string[]>();
  for (const [name, count] of Object.entries(outcomes)) {
    const [op = '', outcome] = name.split(' ');
    rows.set(op, [...(rows.get(op) ?? []), `${outcome} ${count}`]);
  }
  return [...rows].map(([op, counts]) => [op, counts.join(', ')]);
}

function serviceOf({ recoveries, longestWithout }: Result): string[] {
  if (recoveries === undefined || longestWithout === undefined) return [];
  const slowest = recoveries.length === 0 ? '-' : seconds(Math.max(...recoveries));
  const longest = `the longest time without service, during a fault or not, was ${seconds(longestWithout)}`;
  return [`service: after each repair it was back within ${slowest}; ${longest}`];
}

function checkRow({ name, times, failures }: Verdict): string[] {
  return [name, String(times), failures.length === 0 ? '' : 'FAILED'];
}

function howToLook({ folder }: Result, flags: string): string {
  const words = [`${folder} has a folder with the data of each node.`];
  if (existsSync(join(folder, 'history.ndjson'))) {
    words.push(
      'To read the log of a node:',
      `  npx raftline log --data ${folder}/n1`,
      `What a node printed is in ${folder}/n1.log, if it printed anything. history.ndjson has the operations of all`,
      'clients, revisions.ndjson every revision that a client saw, and w1.ndjson what the first watcher received.',
      'To see the operations on one key:',
      `  jq -c 'select(.key == "/contended/0/0")' ${folder}/history.ndjson`,
    );
  }
  if (flags !== '') words.push(`To repeat these faults: npm run chaos -- ${flags}`);
  return words.join('\n');
}
