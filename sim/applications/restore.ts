import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Client } from '../../client/client.ts';
import { streamBackup } from '../../client/tooling/cluster/backup.ts';
import { restore } from '../../server/disk/restore.ts';
import { startHostedNode } from '../system/node.ts';
import { type Machine, PRODUCTION_STAGE } from './machine.ts';
import type { Run } from './run.ts';
import { ROOT_LOGIN } from './run.ts';

const RISING_NUMBERS = 'revisions and lease ids rise through a second restore';

const BACKUP_TIMEOUT_MS = 20_000;
const START_TIMEOUT_MS = 20_000;
const SECOND_RESTORE_SHARE = 0.4;
/** The share of the restored members that crash between their skip of revisions and its snapshot. */
const CRASH_SHARE = 0.3;

/** Takes a backup of a cluster without writes, restores it as a new cluster, and compares their keys. */
export async function checkRestore(run: Run, original: Client, machine: Machine): Promise<void> {
  const expected = await original.range('/', { to: '0' });
  await withBackup(run, machine, async (backup, directory) => {
    const [id, listen, address] = ['restored', { host: '127.0.0.1', port: 7_100 }, '127.0.0.1:7100'];
    const [data, nodes] = [join(directory, id), [{ id, address }]];
    await run.simulation.holdClock(restore({ backup, data, id, nodes }));
    const onThrow = (error: unknown) => run.fail(id, error);
    const node = await startHostedNode(run.simulation, PRODUCTION_STAGE, {
      id,
      listen,
      data,
      nodes,
      onThrow,
    });
    const client = run.connect([address]);
    const restored = await client.range('/', { to: '0' });
    await client.close();
    await node.close();
    // A key with a lease may have expired in between.
    const [before, after] = [expected, restored].map(({ entries }) => entries?.filter(({ lease }) => !lease));
    const isRestored = isDeepStrictEqual(before, after) && restored.rev > expected.rev;
    const details = `${machine.options.id} at ${expected.rev}`;
    run.check('a backup restores the state of its revision', isRestored, details);
    run.count('restore', id);
  });
}

/**
 * Replaces a cluster with a new one on the same machines, restored from its backup, and sometimes replaces that one from
 * the same file. What happens `meanwhile` is lost.
 */
export async function restoreInPlace(
  run: Run,
  members: readonly Machine[],
  meanwhile?: () => Promise<void>,
): Promise<void> {
  await withBackup(run, run.rng.pick(members), async (backup, directory) => {
    await meanwhile?.();
    await replaceCluster(run, members, backup, join(directory, 'first'));
    run.count('start from a backup', 'the operator');
    if (!run.rng.chance(SECOND_RESTORE_SHARE)) return;
    const first = await issueNumbers(run, members);
    await replaceCluster(run, members, backup, join(directory, 'second'));
    run.count('second restore', 'the operator');
    const second = await issueNumbers(run, members);
    const haveRisen = second.rev > first.rev && second.lease > first.lease;
    run.check(RISING_NUMBERS, haveRisen, `${JSON.stringify(second)} follows ${JSON.stringify(first)}`);
  });
}

async function replaceCluster(
  run: Run,
  members: readonly Machine[],
  backup: string,
  directory: string,
): Promise<void> {
  const nodes = members.map(({ options: { id }, address }) => ({ id, address }));
  for (const machine of members) await machine.stop();
  for (const machine of members) {
    const { id } = machine.options;
    const data = join(directory, id);
    await run.simulation.holdClock(restore({ backup, data, id, nodes }));
    machine.replaceData(data);
  }
  await Promise.all(members.map(machine => startRestored(run, machine)));
}

/** Starts a member, which may crash right after its skip, and must then repeat it from its log. */
async function startRestored(run: Run, machine: Machine): Promise<void> {
  await machine.start();
  const restored = machine.view;
  if (!run.rng.chance(CRASH_SHARE)) return;
  const deadline = run.now + START_TIMEOUT_MS;
  while (machine.view?.rev === restored?.rev && run.now < deadline) await run.sleep(0.25);
  if (machine.view?.log?.snapshot === restored?.log?.snapshot)
    run.count('crash before the first snapshot', machine.options.id);
  const { isHealthy } = run;
  await machine.suffer(run.rng.pick(['node kill', 'power loss']), () => run.sleep(run.rng.below(500)), []);
  run.isHealthy ||= isHealthy;
}

async function issueNumbers(
  run: Run,
  members: readonly Machine[],
): Promise<{ readonly rev: number; readonly lease: number }> {
  const addresses = members.map(({ address }) => address);
  await using client = run.connect(addresses, { timeout: START_TIMEOUT_MS });
  const { rev } = await client.set('/started', '');
  const { lease } = await client.request('grant', { ttl: 1 });
  return { rev, lease: Number(lease) };
}

/** `restore` works on real files, so the backup is saved in a temporary directory, which `use` may write to as well. */
async function withBackup(
  run: Run,
  { options }: Machine,
  use: (backup: string, directory: string) => Promise<void>,
): Promise<void> {
  const login = run.hasAccessControl && { user: ROOT_LOGIN.user, password: () => ROOT_LOGIN.password };
  let text = '';
  for await (const chunk of streamBackup(options.listen, BACKUP_TIMEOUT_MS, login ? { login } : {}))
    text += chunk;
  const directory = mkdtempSync(join(tmpdir(), 'raftline-sim-'));
  try {
    const backup = join(directory, 'backup');
    writeFileSync(backup, text);
    await use(backup, directory);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
