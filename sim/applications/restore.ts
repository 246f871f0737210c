import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { streamBackup } from '../../client/backup.ts';
import type { Client } from '../../client/client.ts';
import { restore } from '../../src/disk/restore.ts';
import { startHostedNode } from '../system/node.ts';
import { type Machine, PRODUCTION_STAGE } from './machine.ts';
import type { Run } from './run.ts';
import { ROOT_LOGIN } from './run.ts';

const BACKUP_TIMEOUT_MS = 20_000;

/** Takes a backup of a cluster without writes, restores it as a new cluster, and compares their keys. */
export async function checkRestore(run: Run, original: Client, { options }: Machine): Promise<void> {
  const login = run.hasAccessControl && { user: ROOT_LOGIN.user, password: () => ROOT_LOGIN.password };
  const expected = await original.range('/', { to: '0' });
  let text = '';
  for await (const chunk of streamBackup(options.listen, BACKUP_TIMEOUT_MS, login ? { login } : {}))
    text += chunk;
  const directory = mkdtempSync(join(tmpdir(), 'raftline-sim-'));
  try {
    const [backup, data] = [join(directory, 'backup'), join(directory, 'data')];
    const [id, listen, address] = ['restored', { host: '127.0.0.1', port: 7_100 }, '127.0.0.1:7100'];
    const nodes = [{ id, address }];
    writeFileSync(backup, text);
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
    run.check('a backup restores the state of its revision', isRestored, `${options.id} at ${expected.rev}`);
    run.count('restore', id);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
