import { ONE_ELECTION } from '../checks/silent-leader.ts';
import { ORDERING_PROPERTY } from '../clients/ordered-client.ts';
import type { Mutant } from './mutant.ts';

const FORWARDER_FILE = 'server/replica/writes/forwarder.ts';

/** Bugs in what a follower does with the requests that wait for a silent leader. */
export const SILENT_LEADER_MUTANTS: readonly Mutant[] = [
  {
    name: 'silent leader: a follower repeats a write without a session',
    file: 'server/replica/writes/repeats.ts',
    find: "op === 'renew' ||",
    replace: "op === 'set' || op === 'renew' ||",
    caughtBy: { run: 'world', property: 'a write is applied once' },
  },
  {
    name: 'silent leader: a repeat goes behind the later writes of its pipeline',
    file: FORWARDER_FILE,
    find: 'this.#retry(responder,',
    replace: 'this.#retry({ queue: responder.queue, sequence: this.#nextSequence() },',
    caughtBy: { run: 'world', property: ORDERING_PROPERTY },
  },
  {
    name: 'silent leader: a follower does not repeat the opening of a session',
    file: 'server/replica/writes/repeats.ts',
    find: "op === 'session' ||",
    replace: '',
    caughtBy: { run: 'world', property: ONE_ELECTION },
  },
];
