import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { V8_FLAGS } from './meter.ts';
import { excessOf, type MeasuredRow, worstFirst } from './report.ts';
import { GROWTH_FACTOR, nameOf, type Row } from './row.ts';
import type { Trial, TrialResult } from './trial.ts';

export interface FeaturesPlan extends Pick<Trial, 'seed' | 'directory' | 'budgetMs'> {
  readonly timeLimitMs: number;
  /** Whether a row that is just above its bound gets the median of three measurements. */
  readonly repeatsDoubtful: boolean;
}

/** Noise can lift a row up to this far above its bound. */
const MAX_DOUBTFUL_EXCESS = 2;

export async function measureRow(row: Row, plan: FeaturesPlan): Promise<MeasuredRow> {
  const first = await measureOnce(row, plan);
  if (!plan.repeatsDoubtful || excessOf(first) <= 1 || excessOf(first) > MAX_DOUBTFUL_EXCESS) return first;
  const [, median = first] = worstFirst([first, await measureOnce(row, plan), await measureOnce(row, plan)]);
  return median;
}

/** Both sizes run at the same time, so that a change in the machine's speed affects both. */
async function measureOnce(row: Row, plan: FeaturesPlan): Promise<MeasuredRow> {
  const largeSize = row.usualSize * GROWTH_FACTOR;
  const [usual, large] = await Promise.all([
    runTrial(row, row.usualSize, plan),
    runTrial(row, largeSize, plan),
  ]);
  if ('error' in usual) return { row, error: `at size ${row.usualSize}: ${usual.error}` };
  if ('error' in large) return { row, error: `at size ${largeSize}: ${large.error}` };
  return { row, usual, large };
}

async function runTrial(row: Row, size: number, plan: FeaturesPlan): Promise<TrialResult> {
  const { seed, budgetMs, timeLimitMs } = plan;
  const directory = mkdtempSync(join(plan.directory, 'trial-'));
  const trial: Trial = { name: nameOf(row), size, seed, directory, budgetMs };
  // The commands of a trial must not inherit the user's cluster or login.
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !name.startsWith('RAFTLINE_')),
  );
  const script = join(import.meta.dirname, 'trial.ts');
  const child = fork(script, [JSON.stringify(trial)], { execArgv: V8_FLAGS, env, detached: true });
  const exited = once(child, 'exit');
  const result = await new Promise<TrialResult>(resolve => {
    const timer = setTimeout(resolve, timeLimitMs, { error: `not finished after ${timeLimitMs / 1_000} s` });
    child.on('message', resolve).on('exit', (status, signal) => {
      clearTimeout(timer);
      resolve({ error: `the trial exited with ${status ?? signal}` });
    });
  });
  // The process group has the commands. The nodes stop when their standard input closes.
  if (child.pid !== undefined && child.exitCode === null && child.signalCode === null)
    process.kill(-child.pid, 'SIGKILL');
  await exited;
  await rm(directory, { recursive: true, force: true, maxRetries: 5 });
  return result;
}
