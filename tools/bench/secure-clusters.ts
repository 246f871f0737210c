/* Three nodes as the manual recommends them: TLS on every port, and a user with a password for each application. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { makeCertificates } from '../../cli/commands/access/certificates.ts';
import { until } from '../../lab/cluster/poll.ts';
import { freeAddresses } from '../shared/free-ports.ts';
import type { Etcd } from './etcd.ts';
import { Daemon } from './processes.ts';

export const USER_COUNT = 200;
const NODE_IDS = ['n1', 'n2', 'n3'];

/** A user's password is its name, as in etcd-load/fleet.go. */
export const userName = (n: number): string => `app${n}`;

interface Member {
  readonly id: string;
  /** The address for peers, which in raftline also serves the line protocol. */
  readonly address: string;
  readonly etcdAddress: string;
  readonly paths: Readonly<Record<'data' | 'cert' | 'key' | 'ca', string>>;
}

export interface SecureNode extends Member {
  readonly process: Daemon;
}

/** Creates the process of one member. */
export type SecureServer = (member: Member, members: readonly Member[]) => Daemon;

export function secureRaftline(program: string): SecureServer {
  return ({ id, etcdAddress, paths: { data, cert, key, ca } }, members) =>
    new Daemon(process.execPath, [
      ...[program, 'serve', '--id', id, '--data', data, '--etcd', etcdAddress],
      ...['--nodes', members.map(member => `${member.id}=${member.address}`).join()],
      ...['--tls-cert', cert, '--tls-key', key, '--tls-ca', ca],
    ]);
}

export function secureEtcd({ program }: Etcd): SecureServer {
  return ({ id, address, etcdAddress, paths: { data, cert, key, ca } }, members) => {
    const [client, peer] = [`https://${etcdAddress}`, `https://${address}`];
    return new Daemon(program, [
      ...['--name', id, '--data-dir', data],
      ...['--initial-cluster', members.map(member => `${member.id}=https://${member.address}`).join()],
      ...['--listen-client-urls', client, '--advertise-client-urls', client],
      ...['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer],
      ...['--cert-file', cert, '--key-file', key],
      ...['--peer-cert-file', cert, '--peer-key-file', key, '--peer-trusted-ca-file', ca],
    ]);
  };
}

export interface SecureCluster extends AsyncDisposable {
  readonly nodes: readonly SecureNode[];
  readonly caPath: string;
}

export async function startSecureCluster(
  server: SecureServer,
  userCount: number,
  directory: string,
): Promise<SecureCluster> {
  const path = (name: string) => join(directory, name);
  const addresses = await freeAddresses(2 * NODE_IDS.length);
  const members = NODE_IDS.map((id, index): Member => {
    const [address = '', etcdAddress = ''] = addresses.slice(2 * index);
    const paths = { data: path(id), cert: path(`${id}.crt`), key: path(`${id}.key`), ca: path('ca.crt') };
    return { id, address, etcdAddress, paths };
  });
  await makeCertificates(directory, { nodes: members, days: 365 });
  const nodes = members.map(member => ({ ...member, process: server(member, members) }));
  try {
    await restartTogether(nodes);
    await createUsers(nodes[0] as Member, userCount);
  } catch (error) {
    await stopAll(nodes);
    throw error;
  }
  return { nodes, caPath: path('ca.crt'), [Symbol.asyncDispose]: () => stopAll(nodes) };
}

async function stopAll(nodes: readonly SecureNode[]): Promise<void> {
  await Promise.all(nodes.map(node => node.process.stop()));
}

/** Sends SIGTERM to those that run, starts them when all have exited, and waits until they are ready. */
export async function restartTogether(nodes: readonly SecureNode[]): Promise<void> {
  await stopAll(nodes);
  for (const node of nodes) await node.process.start();
  for (const node of nodes) await until(`${node.id} is ready`, () => send(node, '/health'));
}

/** Uses etcd's API, which both servers have. Changes at several nodes at once would conflict, and be hashed again. */
async function createUsers(node: Member, count: number): Promise<void> {
  const addUser = async (name: string, role: string): Promise<void> => {
    await send(node, '/v3/auth/user/add', { name, password: name });
    await send(node, '/v3/auth/user/grant', { user: name, role });
  };
  await until('the cluster accepts roles', () => send(node, '/v3/auth/role/add', { name: 'root' }));
  await send(node, '/v3/auth/role/add', { name: 'app' });
  const perm = { permType: 'READWRITE', key: btoa('/'), range_end: btoa('0') };
  await send(node, '/v3/auth/role/grant', { name: 'app', perm });
  await addUser('root', 'root');
  for (let n = 0; n < count; n += 1) await addUser(userName(n), 'app');
  await send(node, '/v3/auth/enable', {});
}

/** Resolves with the body of a successful response. `fetch` cannot be given a CA. */
async function send({ etcdAddress, paths }: Member, path: string, body?: object): Promise<string> {
  const options = { method: body ? 'POST' : 'GET', ca: readFileSync(paths.ca), agent: false };
  const sent = request(`https://${etcdAddress}${path}`, options).end(JSON.stringify(body));
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  const content = await text(response);
  if (response.statusCode !== 200) throw new Error(`${path} failed: ${content}`);
  return content;
}
