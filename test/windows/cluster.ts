import { strict as assert } from 'node:assert';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from '../../client/client.ts';
import { openJournal } from '../../server/disk/journal-open.ts';
import { restore } from '../../server/disk/restore.ts';
import { systemClock } from '../../src/ports/system-clock.ts';
import type { Status } from '../../src/wire/status.ts';
import { PACKAGE } from '../../src/wire/version.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { eventually } from '../shared/cluster.ts';

// Runs a cluster of processes on Windows, and exits with an error if a check fails. The arguments are an empty
// directory, and an address for each node. It does not use `NodeProcess`, which on Windows preloads code and opens
// further pipes: the subject is the plain `raftline serve`.
const [directory = '', ...addresses] = process.argv.slice(2);

/** The number of keys that each round of writes updates. A round is enough to trigger a snapshot. */
const KEY_COUNT = 300;

interface Member {
  readonly id: string;
  readonly address: string;
  readonly data: string;
  process: ChildProcess;
}

const nodes = addresses.map((address, index) => `n${index + 1}=${address}`).join(',');

/** Runs `raftline`, and forwards its output to this process's standard output. */
function run(...args: readonly string[]): ChildProcess {
  const child = spawn(process.execPath, [join(PACKAGE.directory, 'dist', 'raftline.cjs'), ...args]);
  child.stdout.on('data', text => process.stdout.write(text));
  child.stderr.on('data', text => process.stdout.write(text));
  return child;
}

function start(id: string, data: string): ChildProcess {
  const flags = ['--id', id, '--nodes', nodes, '--data', data, '--stop-with-stdin'];
  return run('serve', ...flags, '--compact-entries', `${KEY_COUNT}`);
}

async function exitCodeOf(child: ChildProcess): Promise<number | null> {
  if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
  return child.exitCode;
}

const statusOf = async ({ address }: Member) =>
  (await LineClient.request(address, { op: 'status' })) as unknown as Status;

const members: Member[] = addresses.map((address, index) => {
  const id = `n${index + 1}`;
  const data = join(directory, id);
  return { id, address, data, process: start(id, data) };
});
// The first write waits for the nodes to start, and a later one for a failover.
const client = connect(addresses, { timeout: 120_000 });
let written = 0;

/** Gives all keys a new value. */
async function write(): Promise<void> {
  written += 1;
  const text = `${written}`;
  await Promise.all(Array.from({ length: KEY_COUNT }, (_, key) => client.set(`/${key}`, text)));
}

await write();
const leaderId = (await client.status()).leader?.id;
const killed = members.find(({ id }) => id === leaderId);
assert(killed, `${leaderId} leads`);
const writeLoop = write();
killed.process.kill('SIGKILL');
await Promise.all([writeLoop, exitCodeOf(killed.process)]);

// The others compact their logs past the killed node's last entry, so that it needs a snapshot.
const alive = members.filter(member => member !== killed);
const killedNodeMaxIndex = 3 * KEY_COUNT;
await eventually('the log begins after all that the killed node had', async () => {
  await write();
  return (await Promise.all(alive.map(statusOf))).every(({ log }) => (log?.first ?? 0) > killedNodeMaxIndex);
});
killed.process = start(killed.id, killed.data);
const [other] = alive;
assert(other);
const second = run('serve', '--id', other.id, '--listen', '127.0.0.1:0', '--data', other.data);
const backup = join(directory, 'backup.ndjson');
assert.equal(await exitCodeOf(run('backup', backup, '--address', other.address)), 0, 'the backup');
assert.equal(await exitCodeOf(second), 1, 'a second process on the same directory');
await eventually('all nodes have the same hash', async () => {
  const statuses = await Promise.all(members.map(statusOf)).catch(() => []);
  return statuses.length > 0 && new Set(statuses.map(({ hash }) => hash)).size === 1;
});
const found = await Promise.all(Array.from({ length: KEY_COUNT }, (_, key) => client.get(`/${key}`)));
assert(
  found.every(({ value }) => value === `${written}`),
  'every key has its last value',
);
client.close();

for (const member of members) member.process.stdin?.end();
for (const member of members) assert.equal(await exitCodeOf(member.process), 0, `${member.id} shuts down`);
for (const { id, data } of members) {
  const { storage, recovered } = await openJournal(data, { node: id }, { clock: systemClock });
  assert(recovered.commit >= written * KEY_COUNT, `${id} finds its log`);
  await storage.close();
}
const data = join(directory, 'restored');
mkdirSync(data);
const restored = await restore({ backup, data, id: 'n1', nodes: [{ id: 'n1', address: '127.0.0.1:1' }] });
assert.equal(restored.keys, KEY_COUNT);
rmSync(directory, { recursive: true });
