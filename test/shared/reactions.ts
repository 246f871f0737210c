import type { ReactionReport } from '../../lab/exercises/test-worker.ts';

/** A state, a message that arrives in it, and the reaction that a rule demands, all in words. */
type ReactionCase = Omit<ReactionReport, 'actual'>;

/**
 * Declares a test whose failure explains itself to someone who has not read the test, as `npm run learn` requires.
 * `run` plays the case, and describes the reaction in the words of `expected`.
 */
export function itReacts(
  title: string,
  reactionCase: ReactionCase,
  run: () => string | Promise<string>,
): void {
  it(title, async () => {
    let actual: string;
    let cause: unknown;
    try {
      actual = await run();
    } catch (error) {
      cause = error;
      actual = `throws ${String(error)}`;
    }
    if (actual === reactionCase.expected) return;
    throw wrongReaction({ ...reactionCase, actual }, cause);
  });
}

export function wrongReaction(reaction: ReactionReport, cause?: unknown): Error {
  const { state, message, expected, actual } = reaction;
  const lines = [`expected "${expected}", but got "${actual}"`, `state: ${state}`, `message: ${message}`];
  const text = lines.map(line => line.replaceAll('\n', '; ')).join('\n');
  // Only enumerable fields get from a worker to the reporter.
  return Object.assign(new Error(text), { cause, reaction });
}

export function listOf(items: readonly (string | number)[]): string {
  return `[${items.join(', ')}]`;
}

/** The ids n1 to n`count`. */
export function nodeIds(count: number): readonly string[] {
  return Array.from({ length: count }, (_, index) => `n${index + 1}`);
}

export function hexOf(bytes: readonly number[]): string {
  return bytes.map(byte => byte.toString(16).padStart(2, '0')).join(' ');
}
