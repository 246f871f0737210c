import { isDeepStrictEqual } from 'node:util';
import { expect } from 'chai';
import { apply } from '../../server/state/commands.ts';
import {
  DEFAULT_HISTORY,
  type HistoryBounds,
  NO_HISTORY,
  UNBOUNDED_HISTORY,
} from '../../server/state/history.ts';
import { ImageReader, serializeStore } from '../../server/state/image.ts';
import { rebaseForNewCluster } from '../../server/state/new-cluster.ts';
import { Store } from '../../server/state/store.ts';
import { Rng } from '../../sim/core/rng.ts';
import { abbreviate } from '../../sim/model/replies.ts';
import { full, IS_MUTATION_RUN, long, slow } from '../shared/long.ts';
import { applyLikeNode, generateLog, LEVELS, type Workload } from './generated-log.ts';

const HISTORY_SETTINGS: readonly HistoryBounds[] = [
  NO_HISTORY,
  DEFAULT_HISTORY,
  { revisions: 3, characters: 1_000_000 },
  { revisions: 1_000, characters: 500 },
  { revisions: 5, characters: 1_000_000, time: 2_000 },
];

/** Writes a snapshot as JSON and reads it back. */
function reload(store: Store, isBackup: boolean): Store {
  const reader = new ImageReader();
  for (const record of isBackup ? serializeStore(store, true) : serializeStore(store))
    reader.addRecord(JSON.parse(JSON.stringify(record)));
  return reader.finish();
}

/** The replicated state, plus the quota usage, which is derived from it and is in neither the hash nor a snapshot. */
function stateOf(store: Store): unknown {
  const records = [...serializeStore(store)];
  const history = records.findIndex(record => Object.hasOwn(record as object, 'history'));
  const usage = [...store.access.users()].map(([, { id }]) => ({ ...store.quotaUsage.forUser(id) }));
  return { records: JSON.parse(JSON.stringify(records.slice(0, history))), usage };
}

/** Applies a log to one store straight through, and to another that often restarts or installs a snapshot. */
function compareReplays(workload: Workload): void {
  const rng = new Rng(workload.seed).fork();
  const uninterrupted = new Store(undefined, UNBOUNDED_HISTORY);
  let interrupted = new Store(undefined, rng.pick(HISTORY_SETTINGS));
  for (const [index, command] of generateLog(workload).entries()) {
    const expectEqual = (actual: unknown, expected: unknown): void => {
      if (isDeepStrictEqual(actual, expected)) return;
      // Replies reach clients as JSON, where a field that is undefined does not exist.
      const [a, b] = [actual, expected].map((content): unknown => JSON.parse(JSON.stringify(content)));
      expect(a, `entry ${index} of seed ${workload.seed}: ${abbreviate(command)}`).to.deep.equal(b);
    };
    const logged = JSON.parse(JSON.stringify(command)) as typeof command;
    expectEqual(applyLikeNode(interrupted, logged), apply(uninterrupted, command));
    expectEqual(interrupted.hash, uninterrupted.hash);
    const roll = rng.next();
    if (index === Math.floor(workload.length * 0.9)) {
      // A backup starts a new cluster.
      interrupted = reload(interrupted, true);
      for (const store of [interrupted, uninterrupted]) rebaseForNewCluster(store);
    } else if (roll < 0.02) {
      interrupted = new Store(undefined, rng.pick(HISTORY_SETTINGS));
      interrupted.replaceWith(
        reload(uninterrupted.history.characters < 20_000 ? uninterrupted : trimmed(uninterrupted), false),
      );
    } else if (roll < 0.05) {
      interrupted = reload(interrupted, rng.chance(0.3));
      interrupted.history.setBounds(rng.pick(HISTORY_SETTINGS));
    } else if (roll < 0.07) {
      // A snapshot is written from a copy, which shares memory with a store that keeps changing.
      const original = interrupted;
      interrupted = new Store(original);
      apply(original, { op: 'time', at: original.time + 10_000 });
    } else continue;
    expectEqual(stateOf(interrupted), stateOf(uninterrupted));
  }
  expect(stateOf(interrupted)).to.deep.equal(stateOf(uninterrupted));
}

/** A copy with a short history, whose snapshot is quick to write. */
function trimmed(store: Store): Store {
  const copy = new Store(store);
  copy.history.setBounds({ revisions: 20, characters: 20_000 });
  return copy;
}

describe('replaying a log across snapshots', () => {
  for (const level of LEVELS) {
    slow.orLong(level !== LEVELS.at(-1) && !IS_MUTATION_RUN)(
      `replies and state do not depend on snapshots or local settings at feature level ${level}`,
      () => {
        compareReplays({ seed: 30 + level, length: 700, level });
      },
    );
  }

  long.it('replies and state do not depend on snapshots or local settings in a long log', () => {
    compareReplays({ seed: 41, length: 3_000 });
  });

  long.it('replies and state do not depend on snapshots or local settings with large values', () => {
    compareReplays({ seed: 42, length: 150, largeShare: 0.08 });
  });

  full.it(
    'replies and state do not depend on snapshots or local settings for additional random seeds',
    function () {
      this.timeout(300_000);
      for (let seed = 300; seed < 308; seed += 1)
        compareReplays({ seed, length: 1_500, level: LEVELS.at(-1 - (seed % 4)) ?? 1 });
      compareReplays({ seed: 400, length: 300, largeShare: 0.2 });
      compareReplays({ seed: 401, length: 200, bulkShare: 0.5 });
    },
  );
});
