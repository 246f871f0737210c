import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import Module from 'node:module';
import { join } from 'node:path';

// Node.js loads this module before each node and command of a trial. It reports what cannot be seen from outside: how
// much CPU time went into the start, and the totals at the exit.

export interface ProbeReport {
  readonly isNode: boolean;
  /** The CPU time to start Node.js and to load modules. */
  readonly startMs: number;
  readonly cpuMs: number;
  /** Set at the exit. */
  readonly peakBytes?: number;
}

const path = join(new URL(import.meta.url).searchParams.get('reports') ?? '', String(process.pid));

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

let startMs = cpuMs();

function report(peakBytes?: number): void {
  const isNode = process.argv[2] === 'serve';
  writeFileSync(`${path}.new`, JSON.stringify({ isNode, startMs, cpuMs: cpuMs(), peakBytes }));
  renameSync(`${path}.new`, path);
}

const loader = Module as unknown as { _load(...args: unknown[]): unknown };
const load = loader._load;
loader._load = function timedLoad(...args) {
  const before = cpuMs();
  // The modules that this one requires are part of its time.
  loader._load = load;
  try {
    return load.apply(this, args);
  } finally {
    loader._load = timedLoad;
    startMs += cpuMs() - before;
    const reportedAt = cpuMs();
    report();
    startMs += cpuMs() - reportedAt;
  }
};

process.on('SIGUSR2', () => globalThis.gc?.());
// `resourceUsage().maxRSS` would include the memory of the parent.
process.on('exit', () =>
  report(1_024 * Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1])),
);
