import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/** One summary in the output of etcd's `benchmark` tool. */
export interface Summary {
  readonly operations: number;
  readonly seconds: number;
  /** The 99th percentile of the latency, in milliseconds. */
  readonly p99: number;
}

const RUN_TIMEOUT_MS = 300_000;
/** The tool also prints a progress bar. */
const MAX_OUTPUT_BYTES = 67_108_864;

/** Runs etcd's `benchmark` tool. Each of its clients sends requests to all endpoints in turn. */
export async function runBenchmarkTool(
  program: string,
  endpoints: readonly string[],
  args: readonly string[],
): Promise<Summary[]> {
  const { stdout } = await promisify(execFile)(
    program,
    [...args, '--precise', `--endpoints=${endpoints.join(',')}`],
    { timeout: RUN_TIMEOUT_MS, maxBuffer: MAX_OUTPUT_BYTES },
  );
  return parseSummaries(stdout);
}

/** Throws if any request failed, since the tool still exits with 0 and reports the rate of the others. */
export function parseSummaries(output: string): Summary[] {
  const [, errors] = output.split('Error distribution:');
  if (errors !== undefined) throw new Error(`requests failed: ${errors.trim().split('\n')[0]}`);
  const summaries = output.split(/^Summary:$/m).slice(1);
  if (summaries.length === 0) throw new Error(`benchmark printed no summary: ${output}`);
  return summaries.map(summary => {
    const seconds = Number(/Total:\s+(\S+) secs/.exec(summary)?.[1]);
    const rate = Number(/Requests\/sec:\s+(\S+)/.exec(summary)?.[1]);
    // The tool omits a percentile that is 0.
    const p99 = Number(/ 99% in (\S+) secs/.exec(summary)?.[1] ?? 0) * 1_000;
    return { operations: Math.round(rate * seconds), seconds, p99 };
  });
}
