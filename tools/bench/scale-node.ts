import { monitorEventLoopDelay } from 'node:perf_hooks';
import type { NodeOptions } from '../../server/node/options.ts';
import { STAGES } from '../../server/stages/stages.ts';
import { systemPlatform } from '../../src/ports/platform.ts';

// Runs a node and reports its event-loop stalls and heap size, which can only be measured in-process.

/** The report of the node. Times are in milliseconds, sizes in bytes. */
export interface ProcessStats {
  /** The longest stall of the event loop since the last report. */
  readonly stall: number;
  /** The heap after a garbage collection. */
  readonly heap: number;
}

const [number, options = '{}'] = process.argv.slice(2);
const stage = STAGES.find(candidate => candidate.number === Number(number));
if (stage === undefined) throw new Error(`unknown stage ${number}`);
const { start } = await stage.load();
const delay = monitorEventLoopDelay({ resolution: 1 });
delay.enable();
const node = await start({ ...(JSON.parse(options) as NodeOptions), platform: systemPlatform });
process.on('disconnect', () => process.exit());
process.on('message', query => {
  const stall = delay.max / 1e6;
  if (query === 'memory') globalThis.gc?.();
  const stats: ProcessStats = { stall, heap: process.memoryUsage().heapUsed };
  // Exclude this report's own duration, including its garbage collection, from the stall measurement.
  setTimeout(() => {
    delay.reset();
    process.send?.(stats);
  }, 10);
});
process.send?.(node.address);
