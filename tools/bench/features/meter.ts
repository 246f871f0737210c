import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { transformSync } from 'esbuild';
import { readOptionalFile } from '../../../cli/program/optional-file.ts';
import { poll } from '../../../lab/cluster/poll.ts';
import { peakMemoryBytes } from '../processes.ts';
import type { ProbeReport } from './probe.ts';

export interface Usage {
  readonly cpuMs: number;
  readonly peakBytes: number;
}

/** What one run has cost. The CPU time is the sum of the processes, and the memory is that of the largest. */
export interface RunUsage {
  readonly nodes: Usage;
  readonly commands: Usage;
  readonly self: Usage;
}

interface ProcessUsage extends Usage {
  readonly isNode: boolean;
  readonly isRunning: boolean;
}

/** Without V8's own threads, a compilation or collection is charged to the run that causes it, however busy the machine is. */
export const V8_FLAGS = ['--expose-gc', '--single-threaded'];
const IDLE_TIMEOUT_MS = 5_000;

/** Measures this process, and those that were started with `nodeFlags`, without their start. It needs Linux. */
export class Meter {
  /** The flags for Node.js that make a process known to this meter. */
  readonly nodeFlags: readonly string[];
  readonly #directory: string;
  #ownWorkMs = 0;

  constructor(directory: string) {
    mkdirSync(directory);
    this.#directory = directory;
    // Stripping the probe's types would count as the memory and CPU time of the measured process.
    const { code } = transformSync(readFileSync(new URL('probe.ts', import.meta.url)), { loader: 'ts' });
    const probe = pathToFileURL(`${directory}-probe.mjs`);
    writeFileSync(probe, code);
    probe.searchParams.set('reports', directory);
    this.nodeFlags = [...V8_FLAGS, '--import', probe.href];
  }

  /** Collects the garbage of all processes, so that it is not charged to later work. */
  async collectGarbage(): Promise<void> {
    for (const pid of this.#runningPids()) process.kill(pid, 'SIGUSR2');
    globalThis.gc?.();
    await this.#waitUntilIdle();
  }

  async measure(work: () => Promise<unknown>): Promise<RunUsage> {
    await this.#waitUntilIdle();
    for (const pid of [process.pid, ...this.#runningPids()]) resetPeakMemory(pid);
    const before = this.#read();
    const ownBefore = process.cpuUsage();
    await work();
    const { user, system } = process.cpuUsage(ownBefore);
    const ownMs = (user + system) / 1_000;
    this.#ownWorkMs += ownMs;
    // A follower may still be applying the last write.
    await this.#waitUntilIdle();
    const used = [...this.#read()]
      .filter(([pid]) => before.get(pid)?.isRunning !== false)
      .map(([pid, usage]) => ({ ...usage, cpuMs: Math.max(0, usage.cpuMs - (before.get(pid)?.cpuMs ?? 0)) }));
    return {
      nodes: combine(used.filter(({ isNode }) => isNode)),
      commands: combine(used.filter(({ isNode }) => !isNode)),
      self: { cpuMs: ownMs, peakBytes: peakMemoryBytes(process.pid) },
    };
  }

  /** The CPU time of all processes so far, with their start, but without the cost of measuring. */
  totalCpuMs(): number {
    const times = [...this.#reports()].map(([pid, report]) => threadsCpuMs(pid) ?? report.cpuMs);
    return times.reduce((sum, time) => sum + time, this.#ownWorkMs);
  }

  #pids(): number[] {
    return readdirSync(this.#directory).map(Number).filter(Number.isInteger);
  }

  #runningPids(): number[] {
    return this.#pids().filter(pid => threadsOf(pid).length > 0);
  }

  #reports(): Map<number, ProbeReport> {
    const read = (pid: number) => JSON.parse(readFileSync(join(this.#directory, String(pid)), 'utf8'));
    return new Map(this.#pids().map(pid => [pid, read(pid)]));
  }

  #read(): Map<number, ProcessUsage> {
    const usageOf = (pid: number, { isNode, startMs, cpuMs, peakBytes }: ProbeReport): ProcessUsage => {
      const runningMs = peakBytes === undefined ? threadsCpuMs(pid) : undefined;
      return {
        isNode,
        isRunning: runningMs !== undefined,
        cpuMs: (runningMs ?? cpuMs) - startMs,
        peakBytes: peakBytes ?? (peakMemoryBytes(pid) || 0),
      };
    };
    return new Map([...this.#reports()].map(([pid, report]) => [pid, usageOf(pid, report)]));
  }

  async #waitUntilIdle(): Promise<void> {
    const isRunnable = (thread: string) => readOptionalFile(`${thread}/stat`).includes(') R ');
    await poll(() => !this.#pids().flatMap(threadsOf).some(isRunnable), IDLE_TIMEOUT_MS, 2);
  }
}

function combine(usages: readonly Usage[]): Usage {
  return {
    cpuMs: usages.reduce((sum, { cpuMs }) => sum + cpuMs, 0),
    peakBytes: Math.max(0, ...usages.map(({ peakBytes }) => peakBytes)),
  };
}

/** The directories of a process's threads in /proc; none if it has exited. */
function threadsOf(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`).map(thread => `/proc/${pid}/task/${thread}`);
  } catch {
    return [];
  }
}

/** The scheduler counts nanoseconds, while `cpuTimeMs` counts ticks of 10 ms. Undefined if the process has exited. */
function threadsCpuMs(pid: number): number | undefined {
  const times = threadsOf(pid).map(thread => Number(readOptionalFile(`${thread}/schedstat`).split(' ')[0]));
  return times.length > 0 ? times.reduce((sum, time) => sum + time) / 1e6 : undefined;
}

/** See `clear_refs` in proc(5). */
function resetPeakMemory(pid: number): void {
  writeFileSync(`/proc/${pid}/clear_refs`, '5');
}
