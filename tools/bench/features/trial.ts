import { join } from 'node:path';
import { type Cost, costOf, type RunCost } from './cost.ts';
import { Fixture } from './fixture.ts';
import { Meter, type RunUsage, type Usage } from './meter.ts';
import { type Interface, nameOf } from './row.ts';
import { ROWS } from './rows.ts';

// Measures one row at one size. Each trial has its own process and nodes, so that none inherits a heap or optimised code.

export interface Trial {
  readonly name: string;
  readonly size: number;
  readonly seed: number;
  readonly directory: string;
  /** The work is repeated until all processes together have used this much CPU time. */
  readonly budgetMs: number;
}

export type TrialResult = Cost | { readonly error: string };

const MAX_RUNS = 100;

/** The first runs are the coldest, so slow work gets more time to get past them. */
function budgetsAfter(runs: number): number {
  return runs < 3 ? 6 : runs < 8 ? 2 : 1;
}

/** The clients of the line protocol and of etcd are not ours, and their cost would dilute that of the nodes. */
function clientUsage(via: Interface, { self, commands }: RunUsage): Usage {
  return via === 'library' ? self : commands;
}

async function runTrial({ name, size, seed, directory, budgetMs }: Trial): Promise<Cost> {
  const row = ROWS.find(candidate => nameOf(candidate) === name);
  if (row === undefined) throw new Error(`unknown row "${name}"`);
  const meter = new Meter(join(directory, 'reports'));
  const steps = await row.setUp(new Fixture(seed, directory, meter.nodeFlags), size);
  const { prepare, work } = typeof steps === 'function' ? { prepare: undefined, work: steps } : steps;
  await meter.collectGarbage();

  const runs: RunCost[] = [];
  const setUpMs = meter.totalCpuMs();
  do {
    await prepare?.(runs.length);
    const usage = await meter.measure(() => work(runs.length));
    runs.push({ nodes: usage.nodes, client: clientUsage(row.via, usage) });
  } while (runs.length < MAX_RUNS && meter.totalCpuMs() - setUpMs < budgetMs * budgetsAfter(runs.length));

  return costOf(runs);
}

const send = (result: TrialResult) => process.send?.(result);
const sendError = (error: Error) => send({ error: error.message });
process.on('uncaughtException', sendError).on('disconnect', () => process.kill(-process.pid, 'SIGKILL'));
runTrial(JSON.parse(process.argv[2] ?? '')).then(send, sendError);
