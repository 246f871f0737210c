import { existsSync } from 'node:fs';

/** The programs that `.ci/run` has installed. */
const REQUIRED_PROGRAMS: readonly string[] = process.env.REQUIRED_PROGRAMS?.match(/\S+/g) ?? [];

/**
 * Skips the current test, or from a `before` hook all tests of its suite. The reporter shows the reason, which must name
 * a missing program by its command. If that program is required, the test fails instead.
 */
export function skip(context: Mocha.Context, reason: string): never {
  const words: readonly string[] = reason.toLowerCase().match(/\w+([.-]\w+)*/g) ?? [];
  const required = REQUIRED_PROGRAMS.find(program => words.includes(program.toLowerCase()));
  if (required !== undefined)
    throw new Error(`cannot skip this test, since the run requires ${required}: ${reason}`);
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
