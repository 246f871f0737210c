import type { Diagnosis } from './diagnosis.ts';
import type { ClientOperation } from './history.ts';

/** What a check can find violated, and where it is defined. Section numbers refer to the extended Raft paper. */
export const PROPERTIES = {
  startup: { name: 'Startup', source: 'the contract, Flags' },
  crash: { name: 'No crashes', source: 'the contract' },
  protocol: { name: 'Line protocol', source: 'the contract, Stage 0' },
  replication: { name: 'Replication', source: '§5.3' },
  majority: { name: 'Commit by majority', source: '§5.3' },
  availability: { name: 'Availability', source: '§2' },
  linearizability: { name: 'Linearizability', source: '§8' },
  electionSafety: { name: 'Election Safety', source: '§5.2, Figure 3' },
  terms: { name: 'Monotonic terms', source: '§5.1, Figure 2' },
  stateMachineSafety: { name: 'State Machine Safety', source: '§5.4.3, Figure 3' },
  exactlyOnce: { name: 'Exactly-once writes', source: '§8' },
  compaction: { name: 'Log compaction', source: '§7' },
  membership: { name: 'Membership changes', source: '§6' },
} as const;

export type Property = keyof typeof PROPERTIES;

export interface Evidence {
  /** The few operations that contradict each other, or the one that should not have succeeded. */
  readonly operations?: readonly ClientOperation[];
  /** Replaces the check's own hint, if this failure has other likely causes. */
  readonly hint?: string;
  /** For a failure that any check can run into: what was observed, which selects the hint. */
  readonly diagnosis?: Diagnosis;
}

/** Evidence that the program breaks the contract. Any other error is a fault of the judge or of the machine. */
export class Violation extends Error {
  readonly property: Property;
  readonly evidence: Evidence;

  constructor(property: Property, message: string, evidence: Evidence = {}) {
    super(message);
    this.name = 'Violation';
    this.property = property;
    this.evidence = evidence;
  }
}

const MAX_EXCERPT_LENGTH = 160;

/** Shortens text from the program for a message. */
export function excerpt(text: string): string {
  return text.length > MAX_EXCERPT_LENGTH ? `${text.slice(0, MAX_EXCERPT_LENGTH)}…` : text;
}
