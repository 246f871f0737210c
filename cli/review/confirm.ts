import { writeFileSync, writeSync } from 'node:fs';
import { containsName } from '../options/prefix.ts';
import type { CommandContext } from '../program/command-context.ts';
import { UsageError } from '../program/command-spec.ts';
import { quoteIfNeeded } from '../program/output.ts';

/** The terminal of the process, for a standard input that was opened only for reading. */
const TERMINAL_PATH = process.platform === 'win32' ? '\\\\.\\CONOUT$' : '/dev/tty';

/** Whether a user can reply to a question. Redirected output does not make a script of a command. */
export function isInteractive(): boolean {
  return process.stdin.isTTY === true;
}

/** Anything but yes, including end of input, counts as no. */
export async function promptYesNo(question: string): Promise<boolean> {
  const { createInterface } = await import('node:readline'); // loaded only here, since it would slow down every command
  const output = process.stderr.isTTY ? process.stderr : undefined;
  if (output === undefined) writeToTerminal(question);
  const lines = createInterface({ input: process.stdin, output });
  const input = await new Promise<string>(resolve => {
    lines.once('close', () => resolve(''));
    lines.question(question, resolve);
  });
  lines.close();
  return /^y(es)?$/i.test(input.trim());
}

function writeToTerminal(text: string): void {
  try {
    writeSync(process.stdin.fd, text);
  } catch {
    writeFileSync(TERMINAL_PATH, text);
  }
}

/** Scripts are not asked, unless the target is a prefix such as `/`, which may come from an unset variable. */
export async function confirm(
  command: string,
  target: string,
  summary: string,
  { isPrompt }: CommandContext,
): Promise<boolean> {
  if (isInteractive() && !isPrompt) return promptYesNo(`${summary}. Apply? [y/N] `);
  if (!isInteractive() && containsName(target)) return true;
  const warning = containsName(target) ? '' : ` to ${quoteIfNeeded(target)} (is a shell variable unset?)`;
  throw new UsageError(`${command}: nothing was written${warning}; add --yes to apply these changes`);
}
