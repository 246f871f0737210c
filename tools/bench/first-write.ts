/* The table `first-write`: how long a new cluster takes from the launch of its nodes to its first write. */
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { PROGRAM } from '../../lab/cluster/node-process.ts';
import { until } from '../../lab/cluster/poll.ts';
import { freeAddresses } from '../shared/free-ports.ts';
import { LineClient } from '../shared/line-client.ts';
import { Daemon } from './processes.ts';

const WRITE = { op: 'set', key: '/first', value: '1' };
const TIMEOUT_MS = 60_000;
const RETRY_INTERVAL_MS = 10;

/** Resolves with the time in seconds. The write goes to the last of three nodes. */
export async function measureFirstWrite(directory: string, flags: readonly string[]): Promise<number> {
  const data = mkdtempSync(`${directory}-`);
  const addresses = await freeAddresses(3);
  const ids = addresses.map((_, index) => `n${index + 1}`);
  const members = ids.map((id, index) => `${id}=${addresses[index]}`).join(',');
  const nodes = ids.map(
    id =>
      new Daemon(process.execPath, [
        PROGRAM,
        'serve',
        '--id',
        id,
        '--nodes',
        members,
        '--data',
        join(data, id),
        ...flags,
      ]),
  );
  const startedAt = performance.now();
  try {
    await Promise.all(nodes.map(node => node.start()));
    const isWritten = async () => (await LineClient.request(addresses.at(-1) ?? '', WRITE)).ok;
    await until('the new cluster takes a write', isWritten, TIMEOUT_MS, RETRY_INTERVAL_MS);
    return (performance.now() - startedAt) / 1_000;
  } finally {
    await Promise.all(nodes.map(node => node.kill()));
  }
}
