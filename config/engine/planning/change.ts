import type { Draft, Goal, PlanPolicy, Version, Write } from './goals.ts';
import type { Inheritance } from './inheritance.ts';

/** A planned change, as the rules see it. Its keys are spelled as in the policies. */
export interface Change {
  readonly goal: Goal;
  readonly policies: readonly PlanPolicy[];
  readonly stored: ReadonlyMap<string, Version>;
  readonly inherited: Inheritance;
  readonly writes: readonly Write[];
  readonly draft: Draft;
  readonly keyOf: (name: string) => string;
  readonly base: string;
}
