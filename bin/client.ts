import { isClientCommand, runProgram } from '../cli/program/program.ts';

/** Runs the program. Verbs that only ask a node start quickly, because neither the node nor the lab is loaded. */
export async function run(args: readonly string[]): Promise<number> {
  if (isClientCommand(args)) return runProgram(args, {});
  return (await import('./commands.ts')).run(args);
}
