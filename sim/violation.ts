/** A rule that was broken. */
export class Violation extends Error {
  /** The rule, in a few words. */
  readonly property: string;

  constructor(property: string, details: string) {
    super(`${property}: ${details}`);
    this.name = 'Violation';
    this.property = property;
  }
}

export function violated(property: string, details: string): never {
  throw new Violation(property, details);
}

/** An exception, which is noticed without any check. */
export const NO_EXCEPTION_PROPERTY = 'no node throws an exception';

/** The errors of nodes that find out that a disk has forgotten something (see `raft/contradictions.ts`). */
const DATA_LOSS_ERRORS: ReadonlySet<string> = new Set([
  'Contradiction',
  'Diverged',
  'LostEntries',
  'TwoLeaders',
]);

/** The violation for an exception: a broken invariant of the production code, or another exception. */
export function violationFromError(source: string, error: unknown): Violation {
  const message = messageOf(error);
  const isDataLoss = error instanceof Error && DATA_LOSS_ERRORS.has(error.name);
  if (isDataLoss || /^(broken invariant|journal): /.test(message)) {
    return new Violation("the node's own invariants", `${source}: ${message}`);
  }
  const details = error instanceof Error ? (error.stack ?? message) : message;
  return new Violation(NO_EXCEPTION_PROPERTY, `${source}: ${details}`);
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
