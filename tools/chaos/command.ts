import { execFile } from 'node:child_process';
import { PROGRAM } from '../../lab/cluster/node-process.ts';

const COMMAND_TIMEOUT_MS = 60_000;

export interface CommandResult {
  /** Null if a signal ended the process. */
  readonly status: number | null;
  readonly out: string;
  readonly err: string;
}

/** Runs `raftline` in a process of its own, as an operator would. */
export function runCommand(args: readonly string[]): Promise<CommandResult> {
  return new Promise(resolve => {
    const child = execFile(
      process.execPath,
      [PROGRAM, ...args],
      { timeout: COMMAND_TIMEOUT_MS },
      (_, out, err) => resolve({ status: child.exitCode, out, err }),
    );
  });
}
