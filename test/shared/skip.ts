import { existsSync } from 'node:fs';

/** Skips the current test, or from a `before` hook all tests of its suite. The reporter shows the reason. */
export function skip(context: Mocha.Context, reason: string): never {
  const current = context.runnable();
  // The reporter receives little more than the title of a test that runs in a worker process.
  const addReason = (test: Mocha.Runnable) => {
    test.title += ` [skipped: ${reason}]`;
  };
  if ('type' in current && current.type === 'test') addReason(current);
  else current.parent?.eachTest(addReason);
  return context.skip();
}

/** macOS and Windows have no /proc, and in a Linux chroot it may be an ordinary, empty directory. */
export function skipWithoutProc(context: Mocha.Context): void {
  if (!existsSync('/proc/self/stat')) skip(context, 'needs /proc');
}
