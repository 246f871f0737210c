/*
 * Measures the CPU time of each file of a parallel run. Mocha loads this before the tests (.mocharc.cjs), and gives a
 * worker one file at a time, so the root hook runs after each file.
 */
import { readProcessStat } from '../../cli/program/optional-file.ts';

/** The indexes of `cutime` and `cstime` in the result of `readProcessStat`. Linux counts them in hundredths of a second. */
const CHILD_TIME_FIELDS = [13, 14];
const TICK_MS = 10;

/** The CPU time of this process, and on Linux also that of the descendants that have exited and been waited for. */
function cpuTimeMs(): number {
  const { user, system } = process.cpuUsage();
  const fields = readProcessStat(process.pid);
  const childTicks = CHILD_TIME_FIELDS.reduce((sum, index) => sum + Number(fields[index] ?? 0), 0);
  return Math.round((user + system) / 1_000) + childTicks * TICK_MS;
}

let reportedMs = cpuTimeMs();

export const mochaHooks: Mocha.RootHookObject = {
  afterAll(this: Mocha.Context) {
    const totalMs = cpuTimeMs();
    // The reporter receives little more than the title of a hook that runs in a worker. Mocha derives it from this field.
    Object.assign(this.runnable(), { originalTitle: `CPU time: ${totalMs - reportedMs} ms` });
    reportedMs = totalMs;
  },
};

/** The time that the hook has measured, or undefined for any other hook. */
export function cpuTimeIn({ title }: Mocha.Hook): number | undefined {
  const [, milliseconds] = /^CPU time: (\d+) ms/.exec(title) ?? [];
  return milliseconds === undefined ? undefined : Number(milliseconds);
}
