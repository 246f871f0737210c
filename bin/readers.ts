import { runInOwnProcess } from '../cli/program/own-process.ts';
import { runSingleCommand } from '../cli/program/run-command.ts';

/**
 * Runs `env` or `render`. They have a small bundle of their own, because they run at each start of a service, and may
 * keep running beside it.
 */
export function run(args: readonly string[]): Promise<number> {
  return runInOwnProcess(async prepare => {
    const command =
      args[0] === 'env'
        ? (await import('../cli/commands/env/env.ts')).env
        : (await import('../cli/commands/render/render.ts')).render;
    prepare(command);
    return runSingleCommand(command, args);
  });
}
