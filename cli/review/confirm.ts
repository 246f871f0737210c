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
