import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Client } from '../../client/client.ts';
import { SnapshotSource } from '../../server/disk/snapshot-format.ts';
import { serializeStore } from '../../server/state/image.ts';
import { Store } from '../../server/state/store.ts';
import { initialConfiguration } from '../../src/raft/configuration.ts';
import { NEW_CLUSTER_OFFSET } from '../../src/wire/limits.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { write } from '../server/state/stores.ts';
import { cheapHash } from './passwords.ts';
import { runInProcess } from './program.ts';
import type { TestCluster } from './test-cluster.ts';
import type { TestNodeOptions } from './test-node.ts';

/*
 * Gives a cluster of one node, n1, a feature to combine others with: access control, a restore, or old data.
 * Each function resolves with a client that has all permissions.
 */

export const PASSWORD = 'battery staple';

/** The path of a file that a release has written. */
export function recordingOf(release: string, name: string): string {
  return join(import.meta.dirname, `../../test/released/${release}/${name}`);
}

export function clientAs(cluster: TestCluster, user: string): Client {
  return cluster.client(cluster.ids, { user, password: PASSWORD });
}

/** Turns access control on, and runs the commands as the user `app`, which has a role of the same name. */
export async function logIn(cluster: TestCluster, role: Readonly<Record<string, unknown>>): Promise<Client> {
  const anonymous = cluster.client();
  await anonymous.request('set-role', { role: 'app', ...role });
  await anonymous.request('set-user', { user: 'app', hash: cheapHash(PASSWORD), roles: ['app'] });
  await anonymous.request('set-user', { user: 'root', hash: cheapHash(PASSWORD), all: true });
  await anonymous.close();
  const root = clientAs(cluster, 'root');
  await root.request('access', { on: true });
  Object.assign(cluster.env, { RAFTLINE_USER: 'app', RAFTLINE_PASSWORD: PASSWORD });
  return root;
}

/** Starts n1 as a new cluster with the keys of a backup. If n1 has run before, it keeps its address. */
export async function startFromBackup(
  cluster: TestCluster,
  backup: string,
  options: TestNodeOptions = {},
): Promise<Client> {
  const node = cluster.node('n1');
  await node.stop();
  node.wipe();
  node.address ||= await freeAddress();
  const restored = await runInProcess([
    'restore',
    backup,
    '--data',
    node.directory,
    '--nodes',
    `n1=${node.address}`,
  ]);
  expect(restored.status, restored.err).to.equal(0);
  await node.start(options);
  const admin = cluster.client();
  await admin.get('/');
  return admin;
}

/** Replaces the cluster by one that is restored from its backup. */
export async function backUpAndRestore(cluster: TestCluster, options?: TestNodeOptions): Promise<Client> {
  const backup = cluster.path('all.ndjson');
  expect(await cluster.run('backup', backup)).to.include({ status: 0 });
  return startFromBackup(cluster, backup, options);
}

/** What a restore has added to the revisions of the history. */
export async function restoreOffsetOf(client: Client): Promise<number> {
  const { rev } = await client.ping();
  return rev - (rev % NEW_CLUSTER_OFFSET);
}

/** Starts n1 from the backup of a cluster that has applied these commands at an old feature level. */
export function startFromOldState(
  cluster: TestCluster,
  level: number,
  ...commands: object[]
): Promise<Client> {
  const store = write(new Store(), { op: 'upgrade', level, version: 'test' }, ...commands);
  const position = { index: 1, term: 1 };
  const header = {
    ...position,
    base: position,
    configuration: initialConfiguration([{ id: 'n1', address: 'n1:1' }]),
  };
  const source = new SnapshotSource(header, serializeStore(store, true));
  const backup = cluster.path('old.ndjson');
  writeFileSync(
    backup,
    source.readBytes(() => false),
  );
  return startFromBackup(cluster, backup);
}

/** Starts n1 with a schema that was set at feature level 8, before the standard meaning of JSON Schema applied. */
export function startWithLegacySchema(cluster: TestCluster, prefix: string, schema: object): Promise<Client> {
  return startFromOldState(cluster, 8, { op: 'set-policy', prefix, schema: JSON.stringify(schema) });
}
