import { isDeepStrictEqual } from 'node:util';
import { ImageReader, serializeStore } from '../../server/state/image.ts';
import { rebaseForNewCluster, startNewCluster } from '../../server/state/new-cluster.ts';
import type { Store } from '../../server/state/store.ts';
import type { Model } from '../model/model.ts';
import { abbreviate } from '../model/replies.ts';
import { violated } from './violation.ts';
import { checkProofs } from './watch-proofs.ts';

const START_DATE = 1_800_000_000_000;

/** Checks that a backup has the keys of its revision, and then restores and starts it as a new cluster does. */
export function checkBackup(name: string, backup: Store | undefined, rev: number, model: Model): void {
  const expect = (subject: string, actual: unknown, expected: unknown): void => {
    if (isDeepStrictEqual(actual, expected)) return;
    const details = `${subject} of ${name}: ${abbreviate(actual)}, not ${abbreviate(expected)}`;
    violated('a backup restores the state of its revision', details);
  };
  if (backup === undefined) violated('a backup restores the state of its revision', `${name} is incomplete`);
  expect('the revision', backup.rev, rev);
  // A backup has no summary of deletions, like a snapshot from before 0.13.0.
  checkProofs(name, backup, model);
  const leases = [...backup.leases.entries()];
  rebaseForNewCluster(backup);
  const started = reload(backup);
  for (const store of [backup, started]) startNewCluster(store, START_DATE);
  const restored = reload(started);
  expect('the hash after a restart', restored.hash, backup.hash);
  expect(
    'the keys',
    [...restored.entries('')].map(([key, entry]) => ({ key, ...entry })),
    model.keys.select({}, rev),
  );
  expect(
    'the leases',
    [...restored.leases.entries()].map(({ id, deadline }) => [id, deadline]),
    leases.map(({ id, ttl }) => [id, restored.time + ttl * 1_000]),
  );
  expect('the sessions', [...restored.sessions.entries()], []);
  expect('whether the revision is new', restored.rev > model.rev, true);
}

function reload(store: Store): Store {
  const reader = new ImageReader();
  for (const record of serializeStore(store, true)) reader.addRecord(JSON.parse(JSON.stringify(record)));
  return reader.finish();
}
