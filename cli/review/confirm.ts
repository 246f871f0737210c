import { containsName } from '../options/prefix.ts';
import type { CommandContext } from '../program/command-context.ts';
import { UsageError } from '../program/command-spec.ts';
import { quoteIfNeeded } from '../program/output.ts';

/** Whether a user can see a question and reply to it. */
export function isInteractive(): boolean {
  return process.stdin.isTTY === true && process.stderr.isTTY === true;
}

/** Anything but yes, including end of input, counts as no. */
export async function promptYesNo(question: string): Promise<boolean> {
  const { createInterface } = await import('node:readline'); // loaded only here, since it would slow down every command
  const lines = createInterface({ input: process.stdin, output: process.stderr });
  const input = await new Promise<string>(resolve => {
    lines.once('close', () => resolve(''));
    lines.question(question, resolve);
  });
  lines.close();
  return /^y(es)?$/i.test(input.trim());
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
