import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import type { Client } from '../../client/client.ts';
import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { eventually } from './cluster.ts';
import { cheapHash } from './passwords.ts';
import { runInProcess } from './program.ts';
import type { TestCluster } from './test-cluster.ts';
import type { TestNodeOptions } from './test-node.ts';

/*
 * Gives a cluster of one node, n1, a feature to combine others with: access control, a restore, or a held feature level.
 * Each function resolves with a client that has all permissions.
 */

const RELEASED = fileURLToPath(new URL('../../../test/released/', import.meta.url));
export const PASSWORD = 'battery staple';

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
  if (!options.holdsLevel) await waitForLatestLevel(admin);
  return admin;
}

/** Replaces the cluster by one that is restored from its backup. */
export async function backUpAndRestore(cluster: TestCluster, options?: TestNodeOptions): Promise<Client> {
  const backup = cluster.path('all.ndjson');
  expect(await cluster.run('backup', backup)).to.include({ status: 0 });
  return startFromBackup(cluster, backup, options);
}

/** Starts n1 from the backup of a release, and holds its feature level. */
export async function startHeldAt(
  cluster: TestCluster,
  release: string,
  options: TestNodeOptions = {},
): Promise<Client> {
  const admin = await startFromBackup(cluster, `${RELEASED}${release}/backup.ndjson`, {
    ...options,
    holdsLevel: true,
  });
  expect((await admin.status()).level).to.be.below(MAX_FEATURE_LEVEL);
  return admin;
}

export function waitForLatestLevel(client: Client): Promise<void> {
  return eventually('the level is raised', async () => (await client.status()).level === MAX_FEATURE_LEVEL);
}
