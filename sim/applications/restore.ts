import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Client } from '../../client/client.ts';
import { streamBackup } from '../../client/tooling/backup.ts';
import { restore } from '../../src/disk/restore.ts';
import { startHostedNode } from '../system/node.ts';
import { type Machine, PRODUCTION_STAGE } from './machine.ts';
import type { Run } from './run.ts';
import { ROOT_LOGIN } from './run.ts';

const BACKUP_TIMEOUT_MS = 20_000;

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

/** Replaces a cluster with a new one on the same machines, restored from its backup. What happens `meanwhile` is lost. */
export async function restoreInPlace(
  run: Run,
  members: readonly Machine[],
  meanwhile?: () => Promise<void>,
): Promise<void> {
  const nodes = members.map(({ options: { id }, address }) => ({ id, address }));
  await withBackup(run, run.rng.pick(members), async (backup, directory) => {
    await meanwhile?.();
    for (const machine of members) await machine.stop();
    for (const machine of members) {
      const { id } = machine.options;
      const data = join(directory, id);
      await run.simulation.holdClock(restore({ backup, data, id, nodes }));
      machine.replaceData(data);
    }
  });
  for (const machine of members) await machine.start();
  run.count('start from a backup', 'the operator');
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
