import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect } from '../../client/client.ts';
import { NodeProcess } from '../../lab/cluster/node-process.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';

/** What a program or script printed on standard output, and its exit status. */
export interface Output {
  readonly status: number | null;
  readonly out: string;
  /** Standard error. It is human-readable text, and may change between releases. */
  readonly err: string;
}

/** Calls `work` with a temporary directory, and removes it afterwards. */
export async function withTempDirectory<T>(work: (directory: string) => Promise<T>): Promise<T> {
  const dir = mkdtempSync(join(tmpdir(), 'raftline-released-'));
  try {
    return await work(dir);
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

/** Starts the only node of a new cluster. `program` is the `raftline` of any release. */
export async function startNewCluster(program: string, data: string): Promise<NodeProcess> {
  const address = await freeAddress();
  const node = new NodeProcess(
    { id: 'n1', address },
    { program, flags: ['--data', data, '--nodes', `n1=${address}`] },
  );
  await node.start();
  return node;
}

/** Calls `work` with a node on existing data, and stops the node even if that fails. Resolves with its exit status. */
export async function withNode(
  data: string,
  address: string,
  work: (node: NodeProcess) => Promise<void>,
): Promise<number | null | undefined> {
  const node = new NodeProcess({ id: 'n1', address }, { flags: ['--data', data] });
  await node.start();
  await work(node).finally(() => node.stop());
  return node.exit?.status;
}

/** Runs a program (`.js`) or a shell script (`.sh`) in which `raftline` is `program`. */
export async function run(file: string, program: string, address: string): Promise<Output> {
  return withTempDirectory(async directory => {
    const bin = join(directory, 'bin');
    mkdirSync(bin);
    writeFileSync(join(bin, 'raftline'), `#!/bin/sh\nexec '${process.execPath}' '${program}' "$@"\n`, {
      mode: 0o755,
    });
    const env = {
      ...process.env,
      PATH: `${bin}:${process.env.PATH}`,
      TMPDIR: directory,
      RAFTLINE_ADDRESS: address,
    };
    const child = spawn(file.endsWith('.sh') ? '/bin/sh' : process.execPath, [file], {
      env,
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: 170_000,
    });
    let [out, err] = ['', ''];
    child.stdout.setEncoding('utf8').on('data', text => {
      out += text;
    });
    child.stderr.setEncoding('utf8').on('data', text => {
      err += text;
    });
    const [status] = await once(child, 'close');
    return { status, out, err };
  });
}

/** A write with a sequence number in a session, and its reply. */
interface SessionWrite {
  readonly op: string;
  readonly fields: Readonly<Record<string, unknown>>;
  readonly reply: Readonly<Record<string, unknown>>;
}

/** Everything that a store holds, as clients can see it. */
export interface Content {
  readonly rev: number;
  readonly entries: readonly unknown[];
  readonly events: readonly unknown[];
  readonly leases: readonly unknown[];
  readonly roles?: readonly unknown[];
  readonly users?: readonly unknown[];
}

/** A TTL that outlasts the use of a release's recorded files. */
const ONE_YEAR_SECONDS = 31_536_000;

/** Fills a store with every kind of data that its release has. Resolves with the writes that have a sequence number. */
export async function fill(client: Client): Promise<SessionWrite[]> {
  const values = ['', ' plain ', 'two\nlines', '"quoted" \\ \u0000 \u2028', 'ü \u{1f600}', 'x'.repeat(3_000)];
  for (const [index, value] of values.entries()) await client.set(`/kept/${index}`, value);
  await client.set('/kept/0', 'changed');
  await client.set('/kept/gone', 'soon');
  await client.remove('/kept/gone');
  const { lease } = await client.grant(ONE_YEAR_SECONDS);
  await client.set('/kept/leased', 'yes', { lease });
  const { ops } = await client.hello();
  if (ops.includes('set-user')) {
    await client.request('set-role', { role: 'web', read: ['/app/'], write: ['/app/web/'] });
    await client.request('set-user', { user: 'app', password: 'battery staple', roles: ['web'] });
  }
  const { session } = await client.request('session', { ttl: ONE_YEAR_SECONDS });
  const sessionWrites: SessionWrite[] = [];
  const change = async (op: string, fields: Readonly<Record<string, unknown>>) => {
    const sessionFields = { ...fields, session, seq: sessionWrites.length + 1 };
    const { id, ...reply } = await client.request(op, sessionFields);
    sessionWrites.push({ op, fields: sessionFields, reply });
  };
  await change('set', { key: '/kept/numbered', value: 'once' });
  await client.request('snapshot', {});
  await change('txn', { then: [{ op: 'set', key: '/kept/numbered', value: 'twice', prev: true }] });
  await change('remove', { key: '/kept/1' });
  return sessionWrites;
}

/** Reads the whole store. */
export async function contentOf(client: Client): Promise<Content> {
  const entries: unknown[] = [];
  for await (const entry of client.list('', { values: true })) entries.push(entry);
  const leases: unknown[] = [];
  for await (const { left, ...lease } of client.leases()) leases.push(lease);
  const { rev } = await client.get('/');
  const events: unknown[] = [];
  for await (const update of client.watch('', { from: 1, prev: true })) {
    events.push(update);
    if (update.rev >= rev) break;
  }
  const { ops } = await client.hello();
  if (!ops.includes('set-user')) return { rev, entries, events, leases };
  const { users } = await client.request('users');
  const { roles } = await client.request('roles');
  return { rev, entries, events, leases, users: users as unknown[], roles: roles as unknown[] };
}

/** Calls `work` with a client of the node, and closes the client. */
export async function withClient<T>(address: string, work: (client: Client) => Promise<T>): Promise<T> {
  const client = connect(address, { timeout: 30_000, session: false });
  try {
    return await work(client);
  } finally {
    await client.close();
  }
}
