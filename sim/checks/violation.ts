export class Violation extends Error {
  readonly property: string;
  readonly details: string;

  constructor(property: string, details: string) {
    super(`${property}: ${details}`);
    this.name = 'Violation';
    this.property = property;
    this.details = details;
  }
}

export function violated(property: string, details: string): never {
  throw new Violation(property, details);
}

/** The property that any uncaught exception violates. */
export const NO_EXCEPTION_PROPERTY = 'no node throws an exception';

/** The errors with which a node stops itself, by name, since each build in a simulation has its own classes. */
const SAFETY_ERRORS: ReadonlySet<string> = new Set([
  'BrokenInvariantError',
  'CommittedEntryConflictError',
  'StateDivergedError',
  'LostEntriesError',
  'TwoLeadersError',
]);

/** The violation for an exception: a broken invariant of the production code, or another exception. */
export function violationFromError(source: string, error: unknown): Violation {
  const message = messageOf(error);
  if (error instanceof Error && SAFETY_ERRORS.has(error.name)) {
    return new Violation("the node's own invariants", `${source}: ${message}`);
  }
  const details = error instanceof Error ? (error.stack ?? message) : message;
  return new Violation(NO_EXCEPTION_PROPERTY, `${source}: ${details}`);
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
