import { NO_EVENT_IS_SKIPPED } from '../checks/watch-proofs.ts';
import type { Mutant, SeedSearch } from './mutant.ts';

const SEARCH: SeedSearch = { run: 'world', property: NO_EVENT_IS_SKIPPED };

/** Bugs that let an etcd watch skip an event together with the compacted revisions. */
export const WATCH_PROOF_MUTANTS: readonly Mutant[] = [
  {
    name: 'a proof misses a compacted write that a retained event hides',
    file: 'server/state/quiet-range.ts',
    find: 'survivors.add(name, prev);',
    replace: ';',
    caughtBy: SEARCH,
  },
  {
    name: 'a proof misses the keys that were deleted with their lease',
    file: 'server/state/store.ts',
    find: 'if (entry === undefined) this.deletions.recordKey(',
    replace: 'if (entry === undefined && !events[0].prev?.lease) this.deletions.recordKey(',
    morePatches: [
      {
        file: 'server/state/store.ts',
        find: 'this.deletions.record(events,',
        replace: 'this.deletions.record(events.filter(({ prev }) => !prev?.lease),',
      },
    ],
    caughtBy: SEARCH,
  },
  {
    name: 'a proof takes a snapshot without a summary for one without deletions',
    file: 'server/state/image.ts',
    find: 'this.#store.deletions.forgetThrough(rev);',
    replace: ';',
    caughtBy: SEARCH,
  },
  {
    name: 'a proof after a crash lacks the deletions that were unmerged when the log was compacted',
    file: 'server/state/deletion-summary.ts',
    find: 'entries: this.#entries().map(',
    replace: 'entries: this.#merged.map(',
    caughtBy: SEARCH,
  },
];
