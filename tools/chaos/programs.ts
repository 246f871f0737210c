/* Runs other programs without blocking this process, which has the clients and may carry the nodes' traffic. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/** Rejects unless the program exits with status 0. */
export const runProgram = promisify(execFile);

export function succeeds(program: string, args: readonly string[]): Promise<boolean> {
  return runProgram(program, args).then(
    () => true,
    () => false,
  );
}
