import { HONESTY, STABILITY, TIMELINESS } from '../checks/timeliness.ts';
import type { Mutant } from './mutant.ts';

const FRESHNESS_FILE = 'server/replica/watches/freshness.ts';

/** Bugs that leave an application with old values, or make it move for no gain. */
export const TIMELINESS_MUTANTS: readonly Mutant[] = [
  {
    name: 'timeliness: a node never reports that it is behind',
    file: FRESHNESS_FILE,
    find: 'const isBehind = now > this.#dueAt;',
    replace: 'const isBehind = false;',
    caughtBy: { run: 'applications', property: HONESTY },
  },
  {
    name: 'timeliness: a view is current although its node is behind',
    file: 'client/views/watch.ts',
    find: 'isBehind = push.behind === true;',
    replace: 'isBehind = false;',
    caughtBy: { run: 'applications', property: HONESTY },
  },
  {
    name: 'timeliness: a client stays with a node that is behind, as long as that knows a leader',
    file: 'client/connection/liveness-check.ts',
    find: 'const needsBetterNode = isBehind ||',
    replace: 'const needsBetterNode =',
    caughtBy: { run: 'applications', property: TIMELINESS },
  },
  {
    name: 'timeliness: a client moves to a node that is no better',
    file: 'client/connection/node-search.ts',
    find: '|| reply.behind === true || reply.leader === null',
    replace: '',
    caughtBy: { run: 'applications', property: STABILITY },
  },
  {
    name: 'timeliness: an etcd watch stays at a node that is behind, as long as that knows a leader',
    file: 'server/api/etcd/call-dispatcher.ts',
    find: 'if (behind !== true) this.#currentAt = now;',
    replace: 'this.#currentAt = now;',
    caughtBy: 'an etcd watch ends at a node that hears the leader, but has a full disk',
  },
];
