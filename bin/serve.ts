import { serve } from '../cli/commands/nodes/serve.ts';
import { runSingleCommand } from '../cli/program/run-command.ts';
import { printLibraryWarnings } from '../cli/program/warnings.ts';

/** Runs `raftline serve`. V8 keeps the text of a bundle on the heap, so a node has one without the other commands. */
export function run(args: readonly string[]): Promise<number> {
  printLibraryWarnings();
  return runSingleCommand(serve, args);
}
