/* Runs the user's editor on a temporary file, which may hold decrypted secrets. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { UsageError } from '../../program/command-spec.ts';
import { printError } from '../../program/output.ts';

/** The signals that end a process by default, and that a terminal or a service manager sends. */
const FATAL_SIGNALS: readonly NodeJS.Signals[] =
  process.platform === 'win32'
    ? ['SIGHUP', 'SIGINT', 'SIGBREAK']
    : ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGTERM'];

/** How `sh` reports that SIGHUP has ended its command. */
const SHELL_STATUS_OF_HANGUP = 129;

export interface EditedFile {
  /** Ends with the extension by which the editor recognises the format. */
  readonly name: string;
  readonly bytes: Buffer;
  /** Whether it has the plain text of encrypted values. */
  readonly isDecrypted: boolean;
}

/**
 * Lets the user edit a temporary file, and passes the result to `save`, which resolves with the exit status. Edits that
 * are not saved stay in the file. But a signal removes a decrypted file, since nobody may be left to read of it.
 */
export async function editFile(
  { name, bytes, isDecrypted }: EditedFile,
  save: (bytes: Buffer, file: string) => Promise<number>,
): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), 'raftline-'));
  const file = join(directory, name.replace(/[^\w.-]+/g, '_').slice(-100));
  const remove = () => removeDirectory(directory);
  let isEditorOpen = false;
  const onSignal = (signal: NodeJS.Signals) => {
    // Ctrl-C is meant for the editor, which shares the terminal.
    if (signal === 'SIGINT' && isEditorOpen) return;
    if (isDecrypted) remove();
    stopListening();
    // The process ends as it would have without this listener. The prompt has its own for Ctrl-C.
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  };
  const stopListening = () => {
    for (const signal of FATAL_SIGNALS) process.off(signal, onSignal);
    process.off('exit', remove);
  };
  for (const signal of FATAL_SIGNALS) process.on(signal, onSignal);
  if (isDecrypted) process.on('exit', remove);
  let status: number | undefined;
  try {
    writeFileSync(file, bytes, { mode: 0o600 });
    isEditorOpen = true;
    const { failure, signal } = await runEditor(file).finally(() => {
      isEditorOpen = false;
    });
    // A closed terminal may end the editor before this process gets its own signal.
    if (signal === 'SIGHUP' && isDecrypted) remove();
    if (failure !== undefined)
      throw new UsageError(`edit: ${failure}, and nothing was written; set EDITOR to use another editor`);
    status = await save(await readFile(file), file);
    return status;
  } finally {
    const hasUnsavedEdits = status !== 0 && !bytes.equals(await readFile(file).catch(() => bytes));
    stopListening();
    if (!hasUnsavedEdits) remove();
    else {
      const caution = isDecrypted ? ' (it has secrets as plain text, so delete it when you are done)' : '';
      printError(`edit: your edits are saved in ${file}${caution}`);
    }
  }
}

/** Also removes the editor's swap and backup files. An editor that gets SIGHUP may still add one, hence the new name. */
function removeDirectory(directory: string): void {
  if (!existsSync(directory)) return;
  const doomed = process.platform === 'win32' ? directory : `${directory}-removed`;
  if (doomed !== directory) renameSync(directory, doomed);
  rmSync(doomed, { recursive: true, force: true });
}

/** Resolves when the editor has exited. */
async function runEditor(file: string): Promise<{ failure?: string; signal?: NodeJS.Signals | null }> {
  const isWindows = process.platform === 'win32';
  const editor = process.env.VISUAL || process.env.EDITOR || (isWindows ? 'notepad' : 'vi');
  // The editor command may contain flags, as in `code --wait`.
  const child = isWindows
    ? spawn(`${editor} "${file}"`, { shell: true, stdio: 'inherit' })
    : spawn('sh', ['-c', `${editor} "$1"`, 'sh', file], { stdio: 'inherit' });
  const [status, signal] = await once(child, 'exit');
  return status === 0
    ? {}
    : { failure: `${editor} failed`, signal: status === SHELL_STATUS_OF_HANGUP ? 'SIGHUP' : signal };
}
