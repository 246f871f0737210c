import type { TestResult } from './test-worker.ts';

/** Each rule of the paper in full, with the properties by which the checkers of the simulator report a violation. */
const RULES: readonly (readonly [rule: string, ...properties: string[]])[] = [
  [
    'At most one leader can be elected in a term (Figure 3, §5.2).',
    'Election Safety',
    'Election Safety (Figure 3)',
  ],
  [
    'A leader never overwrites or deletes entries of its own log (Figure 3, §5.3).',
    'Leader Append-Only',
    'Leader Append-Only (Figure 3)',
  ],
  [
    'If two logs have an entry with the same index and term, they are equal up to that entry (Figure 3, §5.3).',
    'Log Matching',
    'Log Matching (Figure 3)',
  ],
  [
    'An entry that is committed in one term is in the log of every leader of a later term (Figure 3, §5.4).',
    'Leader Completeness',
    'Leader Completeness (Figure 3)',
  ],
  [
    'No two nodes apply different entries at the same index (Figure 3, §5.4.3).',
    'State Machine Safety',
    'State Machine Safety (Figure 3)',
  ],
  ['A node votes for at most one candidate in a term (§5.2).', 'one vote a term'],
  ['A follower acknowledges only entries that it has in its log, and on its disk (§5.3).', 'durable entries'],
  [
    'A node persists its term, its vote and its entries before it responds (Figure 2). Here, RequestVote waits for them too.',
    'durable answers',
    'durable votes',
    'no vote before its fsync',
    'no reply before its fsync',
  ],
  [
    'An entry is committed only once it is durable on a majority (§5.3).',
    'durability',
    'nothing is committed before it is durable on a majority',
  ],
  [
    'Each read sees every write that was acknowledged before it began (§8).',
    'linearizable histories',
    'linearizable reads',
    'linearizable writes',
  ],
  ['The commit index never decreases (Figure 2).', 'monotonic commit', 'the commit index never decreases'],
  ['Terms never decrease (§5.1).', 'monotonic term', 'terms never decrease'],
  ['A healthy majority elects one stable leader (§5.2).', 'one leader after recovery'],
  [
    'A healthy majority commits, and each of its nodes receives every entry (§5.3).',
    'replication after recovery',
  ],
  ['A membership change is finished or abandoned, whichever node leads (§6).', 'membership after recovery'],
];

/** States the Raft rule that a failed test violated; undefined if it is no rule from the paper. */
export function ruleOf({ property = '' }: Pick<TestResult, 'property'>): string | undefined {
  return RULES.find(([, ...properties]) => properties.includes(property))?.[0];
}

/** The most informative failures first: one for each violated rule, then the others. */
export function mostInformative(failures: readonly TestResult[]): readonly TestResult[] {
  const firstPerRule = RULES.flatMap(([rule]) => failures.find(failure => ruleOf(failure) === rule) ?? []);
  return [...firstPerRule, ...failures.filter(failure => ruleOf(failure) === undefined)];
}
