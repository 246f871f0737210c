import type { Usage } from './meter.ts';

export interface RunCost {
  readonly nodes: Usage;
  readonly client: Usage;
}

export interface Cost extends RunCost {
  /** The CPU time of the first run, before any cache is filled or code is optimised. */
  readonly firstMs: number;
}

/** Shorter runs are averaged, or only the larger size would pay for garbage collection. */
const MIN_STRETCH_MS = 25;

export const cpuMsOf = ({ nodes, client }: RunCost): number => nodes.cpuMs + client.cpuMs;

/** The cheapest stretch of consecutive runs. V8's warm-up and other processes can only add to the true cost. */
export function costOf(runs: readonly RunCost[]): Cost {
  const stretches: RunCost[][] = [];
  let stretch: RunCost[] = [];
  // From the end, so that the runs that are left over are the coldest.
  for (const run of runs.toReversed()) {
    stretch.push(run);
    if (cpuMsOf(meanOf(stretch)) * stretch.length < MIN_STRETCH_MS) continue;
    stretches.push(stretch);
    stretch = [];
  }
  const [cheapest = meanOf(runs)] = stretches.map(meanOf).sort((a, b) => cpuMsOf(a) - cpuMsOf(b));
  return { ...cheapest, firstMs: cpuMsOf(meanOf(runs.slice(0, 1))) };
}

function meanOf(runs: readonly RunCost[]): RunCost {
  const meanUsage = (usages: readonly Usage[]): Usage => ({
    cpuMs: usages.reduce((sum, { cpuMs }) => sum + cpuMs, 0) / usages.length,
    peakBytes: Math.max(...usages.map(({ peakBytes }) => peakBytes)),
  });
  return {
    nodes: meanUsage(runs.map(({ nodes }) => nodes)),
    client: meanUsage(runs.map(({ client }) => client)),
  };
}
