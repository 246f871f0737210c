/**
 * Most tests of a stage state a rule that every correct Raft keeps. The others say in their titles that they do not, so
 * that code which is right, but differs from ours, is not called wrong.
 */
const OUR_CHOICE = '[our choice]';
const EXACT_TRACE = '[exact trace]';

/** Marks the title of a test or a suite about an optimisation, an extension, or a detail that the paper leaves open. */
export const ourChoice = (title: string): string => `${title} ${OUR_CHOICE}`;

/** Marks the title of a test that compares each step with what our code does. */
export const exactTrace = (title: string): string => `${title} ${EXACT_TRACE}`;

/** Whether a test's result says anything about the rules. A violated safety property does so in any test. */
export function countsAsRule(fullTitle: string, violatedProperty?: string): boolean {
  return violatedProperty !== undefined || ![OUR_CHOICE, EXACT_TRACE].some(mark => fullTitle.includes(mark));
}

/** The property whose violation has failed a test. A test may wrap the original error, to add its seed or its step. */
export function violatedPropertyOf(error: unknown): string | undefined {
  const { property, cause } = (error ?? {}) as { readonly property?: string; readonly cause?: unknown };
  return property ?? (cause === undefined ? undefined : violatedPropertyOf(cause));
}
