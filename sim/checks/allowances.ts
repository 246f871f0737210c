/*
 * What the checks of time allow beyond a promised time. Each allowance is a limit of the product, and quotes the text of
 * docs/design/guarantees.md that states it. A delay that no user could meet gets no entry: see time-limit.ts.
 */

export const ALLOWANCES = {
  slowHardware: {
    replicationRounds: 25,
    statement: 'up to fsyncs of 2 s and round trips of 120 ms. | 25 fsyncs and round trips',
  },
  /** A process that has just started looks up as many as five names, two at a time. */
  slowLookups: {
    lookupRounds: 3,
    statement: 'three times the slowest lookup, for up to six names',
  },
  unluckyConnection: {
    delayMs: 2_000,
    statement:
      'A load balancer sends a new connection to a broken node. | one request timeout each time, usually 2 s or less',
  },
  /** The whole gap, and not an addition to the promised time. */
  pausingFollower: {
    pauses: 2,
    marginMs: 1_000,
    statement: 'writes wait for at most twice the pause plus a second',
  },
  /** With fsyncs of 2 s. */
  preferredHandover: {
    delayMs: 50_000,
    statement:
      'With slow disks it can take up to 25 fsyncs, so watchers can move to another node, and etcd watches that require a leader can end.',
  },
  lateExpiry: {
    delayMs: 2_000,
    statement:
      'If its TTL is 10 seconds and its holder dies, its keys disappear 10 to 12 seconds after the last renewal.',
  },
  /** The check uses the exact bounds, from "Late expiry" in cluster-lifecycle.md. */
  expiryAfterRestart: {
    delayMs: 1_000,
    longTtlMs: 20_000,
    longTtlDelayMs: 15_000,
    statement:
      'After a failover or a restart, the lease of a dead holder can last about one more TTL, counted from the election.',
  },
  /** With a margin for slow messages. */
  countedOutage: {
    durationMs: 1_500,
    statement: 'Only its first half second counts.',
  },
  /** The margin beyond the TTL covers an election, a late expiry, and a round of turns. */
  orphanedLock: {
    marginMs: 8_000,
    statement:
      'A lost lock blocks its queue until its lease expires if its client was closed, its holder is in a restored backup, or its user was removed and created again.',
  },
} as const satisfies Record<string, { statement: string; [amount: string]: number | string }>;
