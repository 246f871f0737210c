import type { Draft, Goal, PlanPolicy, Version, Write } from './goals.ts';
import type { Inheritance } from './inheritance.ts';

/** A planned change, as the rules see it. The keys of its `writes` are spelled as in the policies. */
export interface Change {
  readonly goal: Goal;
  readonly traits: Traits;
  readonly policies: readonly PlanPolicy[];
  readonly stored: ReadonlyMap<string, Version>;
  readonly neighbours: ReadonlyMap<string, Version>;
  readonly inherited: Inheritance;
  readonly writes: readonly Write[];
  readonly draft: Draft;
  readonly keyOf: (name: string) => string;
  readonly base: string;
}

/** What a rule may know about the origin of new values. It never decides by the command. */
export interface Traits {
  /** The values were stored before, so none of them is a slip. */
  readonly restores: boolean;
  /** Each value has the type that its author meant, even if no outline comes with it. */
  readonly hasOwnTypes: boolean;
  /** A user has named each key, and has not seen the document around it. */
  readonly isSingleKeys: boolean;
  /** The values are the stored ones, with a user's changes. */
  readonly startsFromStored: boolean;
  /** The values are one batch of many, so a refusal could come after others have been written. */
  readonly isBulk: boolean;
  /** The source may lack secrets, so the stored ones stay in place of its blanks. */
  readonly keepsSecrets: boolean;
  /** The source has every secret, checked against its recipients. So one that it drops or empties is meant to go. */
  readonly hasAllSecrets: boolean;
}

export function traitsOf(goal: Goal): Traits {
  const { kind } = goal;
  return {
    restores: kind === 'rollback' || kind === 'rotate' || (kind === 'import' && goal.isExport === true),
    hasOwnTypes: kind === 'apply' || kind === 'edit',
    isSingleKeys: kind === 'set',
    startsFromStored: kind === 'edit',
    isBulk: 'isVerbatim' in goal && goal.isVerbatim === true,
    keepsSecrets: kind === 'import',
    hasAllSecrets: kind === 'apply',
  };
}
