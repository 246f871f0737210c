import { statSync } from 'node:fs';
import { sleep } from '../program/clock.ts';

/** A file that has changed within this time may be half copied. */
export const DEPLOYMENT_QUIET_MS = 2_000;

/** Tells when a deployment has finished copying files, by their ctime. Unlike the mtime, no copy can preserve it. */
export class DeployedFiles {
  /** File times are real, also in a simulation. They have a fraction, which `Date.now` cuts off. */
  readonly #startedAt = Date.now() + 1;
  /** The ctimes that have outlasted a wait. The clock of a file server may be ahead of ours. */
  readonly #settledTimes = new Map<string, number>();

  /** Whether the files have been complete since this date, in milliseconds. */
  wereSettledAt(date: number, paths: readonly string[]): boolean {
    return paths.every(path => this.#remainingMs(path, changeTimeOf(path), date) === 0);
  }

  /** Waits until the files have not changed for 2 s, unless they are older than this command. True if it had to wait. */
  async waitUntilSettled(paths: readonly string[], signal?: AbortSignal): Promise<boolean> {
    for (let hasWaited = false; ; hasWaited = true) {
      const times = paths.map(path => [path, changeTimeOf(path)] as const);
      const delayMs = Math.max(0, ...times.map(([path, time]) => this.#remainingMs(path, time, Date.now())));
      if (delayMs === 0 || signal?.aborted) return hasWaited;
      await sleep(delayMs, signal);
      if (!signal?.aborted) for (const [path, time] of times) this.#settledTimes.set(path, time);
    }
  }

  #remainingMs(path: string, changedAt: number, date: number): number {
    if (changedAt < this.#startedAt || changedAt === this.#settledTimes.get(path)) return 0;
    return Math.max(0, Math.min(DEPLOYMENT_QUIET_MS, Math.ceil(changedAt + DEPLOYMENT_QUIET_MS - date)));
  }
}

/** 0 unless it is a regular file. Whoever uses the path reports what is wrong with it. */
function changeTimeOf(path: string): number {
  try {
    const stats = statSync(path);
    return stats.isFile() ? stats.ctimeMs : 0;
  } catch {
    return 0;
  }
}
