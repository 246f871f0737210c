import { ALL_FAULTS, type Fault } from './fault-schedule.ts';
import type { OutcomeCounts } from './history.ts';
import { ALL_OPERATOR_ACTIONS, type OperatorAction } from './operator.ts';
import type { Task, TaskResult } from './worker.ts';

/** The replay starts this long before the violation. */
const REPLAY_LEAD_SECONDS = 1;

/** Aggregates the results of many seeds. */
export class Summary {
  readonly findings: TaskResult[] = [];
  #seeds = 0;
  #seconds = 0;
  #elapsedMs = 0;
  #callbacks = 0;
  #elections = 0;
  #restores = 0;
  #watchedRevisions = 0;
  #resumed = 0;
  #configurations = 0;
  #restarts = 0;
  #entries = 0;
  #searchSteps = 0;
  readonly #tally: OutcomeCounts = { done: 0, conflict: 0, unknown: 0, rejected: 0, stale: 0 };
  readonly #faults = new Map<Fault | OperatorAction, number>();

  get seeds(): number {
    return this.#seeds;
  }

  add(result: TaskResult): void {
    const { run, finding, elapsedMs } = result;
    if (finding !== undefined) this.findings.push(result);
    if (run === undefined) return;
    this.#seeds += 1;
    this.#seconds += run.seconds;
    this.#elapsedMs += elapsedMs;
    this.#callbacks += run.callbacks;
    this.#elections += run.elections;
    this.#restores += run.restores;
    this.#watchedRevisions += run.watchedRevisions;
    this.#resumed += run.resumed;
    this.#configurations += run.configurations;
    this.#restarts += run.restarts;
    this.#entries += run.entries;
    this.#searchSteps += run.searchSteps;
    for (const kind of Object.keys(this.#tally) as (keyof OutcomeCounts)[])
      this.#tally[kind] += run.tally[kind];
    for (const [fault, count] of [...run.faults, ...run.operatorActions])
      this.#faults.set(fault, (this.#faults.get(fault) ?? 0) + count);
  }

  get text(): string {
    const { done, conflict, unknown, rejected, stale } = this.#tally;
    const count = (value: number) => value.toLocaleString('en');
    const faults = [...ALL_FAULTS, ...ALL_OPERATOR_ACTIONS].map(
      fault => `  ${fault.padEnd(16)}${count(this.#faults.get(fault) ?? 0).padStart(9)}`,
    );
    const secondsPerSimulatedMinute = this.#elapsedMs / 1_000 / Math.max(this.#seconds / 60, 1e-9);
    return [
      `${count(this.#seeds)} seeds, ${(this.#seconds / 3_600).toFixed(1)} simulated hours (a simulated minute took ${secondsPerSimulatedMinute.toFixed(2)} s of a core)`,
      `${count(this.#elections)} elections, ${count(this.#restarts)} restarts after crashes, ${count(this.#entries)} entries committed, ${count(this.#callbacks)} callbacks checked`,
      `${count(this.#configurations)} membership changes committed, ${count(this.#restores)} logs replaced by snapshots`,
      `operations: ${count(done)} done, ${count(conflict)} conflicts, ${count(stale)} stale reads, ${count(rejected)} rejected, ${count(unknown)} with unknown outcome`,
      `watches: ${count(this.#watchedRevisions)} revisions received, resumed ${count(this.#resumed)} times`,
      `linearizability: checked in ${count(this.#searchSteps)} steps`,
      'faults, and actions of an operator:',
      ...faults,
      this.findings.length === 0 ? 'nothing was violated' : `${this.findings.length} seeds FAILED`,
    ].join('\n');
  }
}

export function taskName(task: Task): string {
  if (task.kind === 'seed') return `seed ${task.seed}`;
  return task.kind === 'scenario' ? task.name : `${task.file}: ${task.title}`;
}

/** The address at which `npm run site -- --serve` shows a seed or a scenario, a little before this second. */
export function replayUrl(seedOrScenario: number | string, seconds = 0): string {
  const name =
    typeof seedOrScenario === 'number'
      ? `seed=${seedOrScenario}`
      : `scenario=${encodeURIComponent(seedOrScenario)}`;
  return `http://127.0.0.1:7080/#${name}&at=${Math.max(0, seconds - REPLAY_LEAD_SECONDS).toFixed(1)}s`;
}

/** Describes a violation, and how to repeat it. */
export function describeFinding({ task, finding, run }: TaskResult): string {
  const flags = task.kind === 'seed' ? `--seed ${task.seed}` : `--scenario "${taskName(task)}"`;
  const lines = [
    `FAILED ${taskName(task)}: ${finding?.message}`,
    `  replay: npm run sim -- ${flags} --trace`,
  ];
  if (task.kind === 'seed')
    lines.push(`  see it: npm run site -- --serve, then ${replayUrl(task.seed, run?.seconds)}`);
  return lines.join('\n');
}
