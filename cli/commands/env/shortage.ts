import { spawnSync } from 'node:child_process';
import { isShortage } from '../../program/child-command.ts';
import { sleep } from '../../program/clock.ts';
import { printError } from '../../program/output.ts';

const RETRY_INTERVAL_MS = 1_000;

/**
 * Waits until a process can be started, or the signal is aborted. A command that was stopped earlier would stay down.
 * Resolves with whether it had to wait.
 */
export async function waitOutShortage(subject: string, signal: AbortSignal): Promise<boolean> {
  const code = findShortage();
  if (code === undefined) return false;
  printError(
    `${subject}: no process can be started (${code}); the command keeps its current variables until one can`,
  );
  do await sleep(RETRY_INTERVAL_MS, signal);
  while (!signal.aborted && findShortage() !== undefined);
  return true;
}

function findShortage(): string | undefined {
  const error: NodeJS.ErrnoException | undefined = spawnSync(process.execPath, ['--version'], {
    stdio: 'ignore',
  }).error;
  return error !== undefined && isShortage(error) ? error.code : undefined;
}
