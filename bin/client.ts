import { isClientCommand, runAsProcess } from '../cli/main.ts';

/** Runs the CLI. Client commands start quickly, because they load neither the server nor the lab. */
export async function run(args: readonly string[]): Promise<number> {
  if (!isClientCommand(args)) return (await import('./commands.ts')).run(args);
  return runAsProcess(args, {});
}
