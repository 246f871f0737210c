/* A command that writes in several requests must survive a signal, so that it can report a partial write. */
import { type CommandContext, runUntilStopped, whenAborted } from './command-context.ts';
import { exitCodeForSignal, stopBySignal } from './signals.ts';

type Outcome<Result> =
  | { readonly isStopped: false; readonly result: Result }
  | { readonly isStopped: true; readonly status: number };

/**
 * Runs `write`, which must pass the signal to its requests. Ctrl-C, SIGTERM and SIGHUP end the wait at once, even if
 * the node is silent, so the outcome of the last request is then unknown.
 */
export function untilStopped<Result>(
  context: CommandContext,
  write: (signal: AbortSignal) => Promise<Result>,
): Promise<Outcome<Result>> {
  return runUntilStopped(context, signal =>
    Promise.race([
      whenAborted(signal).then(() => {
        const status = context.isPrompt ? exitCodeForSignal('SIGINT') : stopBySignal(signal.reason);
        return { isStopped: true, status } as const;
      }),
      write(signal).then(result => ({ isStopped: false, result }) as const),
    ]),
  );
}
