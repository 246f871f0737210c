import type { OutcomeCounts } from '../checks/history.ts';
import { ALL_FAULTS } from '../world/fault-schedule.ts';
import { ALL_OPERATOR_ACTIONS } from '../world/operator.ts';
import type { Task, TaskResult } from './task.ts';

/** The replay starts this long before the violation. */
const REPLAY_LEAD_SECONDS = 1;

/** The fields of a `SeedResult` that are summed over all seeds. */
const COUNTERS = [
  'seconds',
  'callbacks',
  'elections',
  'restores',
  'watchedRevisions',
  'resumed',
  'configurations',
  'restarts',
  'entries',
  'searchSteps',
] as const;

export class Summary {
  readonly findings: TaskResult[] = [];
  seeds = 0;
  #elapsedMs = 0;
  readonly #totals = new Map<string, number>();
  readonly #applicationTotals = new Map<string, number>();
  readonly #recoveriesMs: Record<'world' | 'applications', number[]> = { world: [], applications: [] };
  readonly #delaysMs: number[] = [];
  readonly #longestDelaysMs: number[] = [];

  add(result: TaskResult): void {
    const { run, finding, elapsedMs, applications, recovery } = result;
    if (finding !== undefined) this.findings.push(result);
    if (run === undefined) return;
    this.seeds += 1;
    this.#elapsedMs += elapsedMs;
    if (run.recoveryMs !== undefined) this.#recoveriesMs.world.push(run.recoveryMs);
    if (applications?.recoveryMs !== undefined) this.#recoveriesMs.applications.push(applications.recoveryMs);
    const { delaysMs = [] } = applications ?? {};
    this.#delaysMs.push(...delaysMs);
    if (delaysMs.length > 0) this.#longestDelaysMs.push(Math.max(...delaysMs));
    const counters = COUNTERS.map(name => [name, run[name]] as const);
    for (const [name, count] of [
      ...counters,
      ...Object.entries(run.tally),
      ...run.faults,
      ...run.operatorActions,
    ])
      this.#totals.set(name, (this.#totals.get(name) ?? 0) + count);
    for (const [name, count] of [...(applications?.counts ?? []), ...(recovery?.counts ?? [])])
      this.#applicationTotals.set(name, (this.#applicationTotals.get(name) ?? 0) + count);
  }

  get text(): string {
    const total = (name: (typeof COUNTERS)[number] | keyof OutcomeCounts) =>
      (this.#totals.get(name) ?? 0).toLocaleString('en');
    const row = (name: string, count = 0) => `  ${name.padEnd(28)}${count.toLocaleString('en').padStart(9)}`;
    const seconds = this.#totals.get('seconds') ?? 0;
    const secondsPerSeed = this.#elapsedMs / 1_000 / Math.max(this.seeds, 1);
    return [
      `${this.seeds.toLocaleString('en')} seeds, ${(seconds / 3_600).toFixed(1)} simulated hours (a seed took ${secondsPerSeed.toFixed(2)} s of a core)`,
      `${total('elections')} elections, ${total('restarts')} restarts after crashes, ${total('entries')} entries committed, ${total('callbacks')} callbacks checked`,
      `${total('configurations')} membership changes committed, ${total('restores')} logs replaced by snapshots`,
      `operations: ${total('done')} done, ${total('conflict')} conflicts, ${total('stale')} stale reads, ${total('rejected')} rejected, ${total('unknown')} with unknown outcome`,
      `watches: ${total('watchedRevisions')} revisions received, resumed ${total('resumed')} times`,
      `linearizability: checked in ${total('searchSteps')} steps`,
      'faults, and actions of an operator:',
      ...[...ALL_FAULTS, ...ALL_OPERATOR_ACTIONS].map(name => row(name, this.#totals.get(name))),
      'workloads and faults of the applications:',
      ...[...this.#applicationTotals.keys()].sort().map(name => row(name, this.#applicationTotals.get(name))),
      'recovery with only a majority repaired, unless it needs slow disks, links or lookups:',
      `  at the nodes: ${describeTimes(this.#recoveriesMs.world)}`,
      `  in applications: ${describeTimes(this.#recoveriesMs.applications)}`,
      'from a commit until an application sees it, while some nodes are behind:',
      `  all changes: ${describeTimes(this.#delaysMs, 'deliveries')}`,
      `  the slowest of each seed: ${describeTimes(this.#longestDelaysMs)}`,
      this.findings.length === 0 ? 'nothing was violated' : `${this.findings.length} seeds FAILED`,
    ].join('\n');
  }
}

function describeTimes(timesMs: readonly number[], unit = 'seeds'): string {
  if (timesMs.length === 0) return 'not measured';
  const sorted = timesMs.toSorted((a, b) => a - b);
  return `median ${sorted[sorted.length >> 1]} ms, longest ${sorted.at(-1)} ms, in ${sorted.length.toLocaleString('en')} ${unit}`;
}

export function taskName(task: Task): string {
  if (task.kind === 'seed') return `seed ${task.seed}`;
  return task.kind === 'scenario' ? task.name : `${task.file}: ${task.title}`;
}

/** The URL at which `npm run site -- --serve` replays a seed or a scenario, starting shortly before the given time. */
export function replayUrl(seedOrScenario: number | string, seconds = 0): string {
  const name =
    typeof seedOrScenario === 'number'
      ? `seed=${seedOrScenario}`
      : `scenario=${encodeURIComponent(seedOrScenario)}`;
  return `http://127.0.0.1:7080/#${name}&at=${Math.max(0, seconds - REPLAY_LEAD_SECONDS).toFixed(1)}s`;
}

/** Describes a violation, and how to reproduce it. */
export function describeFinding({ task, finding, run, applications }: TaskResult): string {
  const flags = task.kind === 'seed' ? `--seed ${task.seed}` : `--scenario "${taskName(task)}"`;
  const lines = [
    `FAILED ${taskName(task)}: ${finding?.message}`,
    `  replay: npm run sim -- ${flags} --trace`,
  ];
  // The browser replays only the `World` of a seed.
  if (task.kind === 'seed' && applications === undefined)
    lines.push(`  see it: npm run site -- --serve, then ${replayUrl(task.seed, run?.seconds)}`);
  return lines.join('\n');
}
