import { isClientCommand, runProgram } from '../cli/main.ts';
import { printLibraryWarnings } from '../cli/program/warnings.ts';

/** Runs the CLI. Client commands start quickly, because they load neither the server nor the lab. */
export async function run(args: readonly string[]): Promise<number> {
  if (!isClientCommand(args)) return (await import('./commands.ts')).run(args);
  printLibraryWarnings();
  return runProgram(args, {});
}
