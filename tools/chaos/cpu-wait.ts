import { readOptionalFile } from '../../cli/program/optional-file.ts';

/** Milliseconds that each process has waited for a CPU, by its process id. Only Linux reports them. */
export type CpuWaits = ReadonlyMap<number, number>;

/** How long each process has been runnable but waiting for a CPU. */
export function readCpuWaits(processes: readonly { readonly pid: number | undefined }[]): CpuWaits {
  const waits = new Map<number, number>();
  for (const { pid } of processes) {
    if (pid === undefined) continue;
    // The second number is nanoseconds spent waiting on a run queue.
    const [, waitNanos] = readOptionalFile(`/proc/${pid}/schedstat`).split(' ');
    if (waitNanos !== undefined) waits.set(pid, Number(waitNanos) / 1_000_000);
  }
  return waits;
}

/** The longest time that one process waited between two measurements, in milliseconds. */
export function maxCpuWait(before: CpuWaits, after: CpuWaits): number {
  return Math.max(0, ...[...after].map(([pid, waitMs]) => waitMs - (before.get(pid) ?? 0)));
}
