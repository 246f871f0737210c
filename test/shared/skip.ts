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
