import { writeFile } from 'node:fs/promises';
import { isClosedPipe } from '../../program/output.ts';
import { dieOfSignal, handleSignals, STOP_SIGNALS } from '../../program/signals.ts';
import { flushOutput, STOP_WAIT_MS } from '../../program/standard-streams.ts';

/**
 * Writes to a device or a named pipe, such as /dev/stdout. That waits for its reader in a thread of libuv's pool, which
 * would also hold up an exit. So a command that is told to stop meanwhile dies of the signal, as for standard output.
 * A closed pipe is an error only if `isStream`, since nothing else would end the command.
 */
export async function writeToDevice(
  path: string,
  content: string | Buffer,
  { isStream }: { readonly isStream: boolean },
): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const stopHandling = handleSignals([...STOP_SIGNALS, 'SIGHUP'], name => {
    timer ??= setTimeout(dieOfSignal, STOP_WAIT_MS, name);
  });
  try {
    await flushOutput();
    await writeFile(path, content);
  } catch (error) {
    if (isStream || !isClosedPipe(error as NodeJS.ErrnoException)) throw error;
  } finally {
    stopHandling();
    clearTimeout(timer);
  }
}
