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

/** The names of the errors with which a node reports lost data (see `src/raft/safety-errors.ts`). */
const DATA_LOSS_ERRORS: ReadonlySet<string> = new Set([
  'CommittedEntryConflictError',
  'StateDivergedError',
  'LostEntriesError',
  'TwoLeadersError',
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
