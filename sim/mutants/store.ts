import type { Mutant } from './mutant.ts';

/** Bugs in the state machine, and in the size of its commands. */
export const STORE_MUTANTS: readonly Mutant[] = [
  {
    name: 'a batched renewal answers OK and renews nothing',
    file: 'server/state/lease-writes.ts',
    find: 'store.leases.renew(leaseId, time)',
    replace: 'store.leases.get(leaseId)',
    caughtBy: 'a batched renewal extends each of its leases',
  },
  {
    name: 'a lease is closed at its last logged renewal',
    file: 'server/replica/leases/renewals.ts',
    find: 'due.push(this.#closingOf(id, open))',
    replace: 'due.push([id, store.time])',
    caughtBy: 'a lease that is renewed in memory expires on time',
  },
  {
    name: 'a leader replies to a renewal without confirming that it still leads',
    file: 'server/replica/leases/renewals.ts',
    find: 'this.#replyIfStillLeader(responder, () =>',
    replace: '((_, outcomeOf) => responder.reply(outcomeOf()))(responder, () =>',
    caughtBy: 'a deposed leader confirms no renewal',
  },
  {
    name: "the reply to compact depends on the node's own history",
    file: 'server/state/commands.ts',
    find: 'if (rev > store.rev)',
    replace: 'if (rev > store.rev || rev < store.history.compacted)',
    caughtBy: {
      file: 'test/sim/replay.test.ts',
      title: 'replies and state do not depend on snapshots or local settings in a long log',
    },
  },
  {
    name: 'the size of an entry does not count its conditions',
    file: 'server/replica/writes/proposer.ts',
    find: 'proposals.push(proposal);',
    replace: 'proposals.push({ ...proposal, size: JSON.stringify({ ...command, if: [] }).length });',
    caughtBy: 'a follower catches up on entries with large conditions',
  },
];
