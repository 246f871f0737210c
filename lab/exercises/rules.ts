import type { TestResult } from './test-worker.ts';

/** Maps the name of each violated invariant to a full statement of the rule. */
const RULES: readonly (readonly [property: string, rule: string])[] = [
  ['Election Safety', 'At most one leader can be elected in a term (Figure 3, §5.2).'],
  ['Leader Append-Only', 'A leader never overwrites or deletes entries of its own log (Figure 3, §5.3).'],
  [
    'Log Matching',
    'If two logs have an entry with the same index and term, they are equal up to that entry (Figure 3, §5.3).',
  ],
  [
    'Leader Completeness',
    'An entry that is committed in one term is in the log of every leader of a later term (Figure 3, §5.4).',
  ],
  ['State Machine Safety', 'No two nodes apply different entries at the same index (Figure 3, §5.4.3).'],
  ['one vote a term', 'A node votes for at most one candidate in a term (§5.2).'],
  ['durable', 'A node writes its term, its vote and its entries to the disk before it answers (Figure 2).'],
  ['durability', 'An entry is committed only when it is on the disks of a majority (§5.3).'],
  ['no vote before its fsync', 'A node writes its vote to the disk before it answers (Figure 2).'],
  ['no reply before its fsync', 'A node writes entries to the disk before it answers (Figure 2).'],
  ['linearizable', 'Each read sees every write that was acknowledged before it began (§8).'],
  ['monotonic commit', 'What is committed stays committed: the commit index never goes back (Figure 2).'],
  ['monotonic term', 'Terms only increase (§5.1).'],
  ['has not applied the last command', 'When all faults are over, every node gets every entry (§5.3).'],
  ['leaders at the end: ', 'When all faults are over, one leader is elected, and stays (§5.2).'],
];

/** States the Raft rule that a failed test violated; undefined if the failure names no rule from the paper. */
export function ruleOf({ message = '' }: TestResult): string | undefined {
  return RULES.find(([property]) => message.includes(property))?.[1];
}

/** The most informative failures first: one for each violated rule, then the others. */
export function mostInformative(failures: readonly TestResult[]): readonly TestResult[] {
  const firstPerRule = RULES.flatMap(
    ([property]) => failures.find(({ message }) => message?.includes(property)) ?? [],
  );
  return [...new Set([...firstPerRule, ...failures.filter(failure => ruleOf(failure) === undefined)])];
}
