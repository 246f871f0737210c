import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { makeCertificates } from '../../cli/access/certificates.ts';
import { type Client, connect } from '../../client/client.ts';
import { NodeProcess, PROGRAM } from '../../lab/cluster/node-process.ts';
import { until } from '../../lab/cluster/poll.ts';
import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import { freeAddresses } from '../shared/free-ports.ts';
import { type Etcd, startEtcd } from './etcd.ts';
import { type RunningSubject, startProcess, stopProcess } from './processes.ts';
import { CA_PATH_ENV } from './requests.ts';

/** A server or cluster that can be measured. `start` gets an empty directory on a real disk. */
export interface Subject {
  readonly name: string;
  readonly start: (directory: string) => Promise<RunningSubject>;
}

/** The echo server. It answers every `get` with a value of this size. */
export function echo(size: number): Subject {
  return {
    name: 'echo',
    start: async () => {
      const script = fileURLToPath(new URL('echo.js', import.meta.url));
      const { child, line } = await startProcess(process.execPath, [script, String(size)]);
      const address = line.replace('listens on ', '');
      return { address, pids: [child.pid ?? 0], stop: () => stopProcess(child) };
    },
  };
}

/** `nameSuffix` describes the flags. `program` selects another version of raftline. */
export function cluster(
  size: number,
  flags: readonly string[] = [],
  nameSuffix = '',
  program = PROGRAM,
): Subject {
  return {
    name: `${size === 1 ? '1 node' : `${size} nodes`}${nameSuffix}`,
    start: directory => startNodes(size, directory, () => flags, program),
  };
}

/** One node of stage 0, which has no log. */
export const stageZero: Subject = {
  name: 'stage 0',
  start: () => startNodes(1, undefined, () => ['--stage', '0']),
};

/** A cluster whose nodes and clients use TLS. */
export function encrypted(size: number): Subject {
  return {
    name: `${size} nodes with TLS`,
    start: async directory => {
      const certificates = join(directory, 'certificates');
      const nodes = nodeIds(size).map(id => ({ id, address: '127.0.0.1:1' }));
      await makeCertificates(certificates, { nodes, days: 1 });
      const path = (file: string) => join(certificates, file);
      const flagsOf = (id: string) => [
        ...['--tls-cert', path(`${id}.crt`), '--tls-key', path(`${id}.key`), '--tls-ca', path('ca.crt')],
        '--tls-optional', // `startNodes` connects without TLS
      ];
      const running = await startNodes(size, directory, flagsOf);
      // The load generators, which start later, read the CA certificate from this path.
      process.env[CA_PATH_ENV] = path('ca.crt');
      return { ...running, address: `raftlines://${running.address}` };
    },
  };
}

/** The same subject with access control. The load generators log in as a user with a role. */
export function withAccessControl({ name, start }: Subject): Subject {
  const user = 'bench';
  return {
    name: `${name} with users`,
    start: async directory => {
      const running = await start(directory);
      // The load generators, which start later, log in with this password.
      process.env.RAFTLINE_PASSWORD = user;
      const client = connect(running.address);
      try {
        await client.request('set-role', { role: user, read: ['/other/'], write: [''] });
        await client.request('set-user', { user, password: user, roles: [user] });
        await client.request('set-user', { user: 'root', password: user, all: true });
        await client.request('access', { on: true });
      } finally {
        await client.close();
      }
      return { ...running, address: `raftline://${user}@${running.address}` };
    },
  };
}

/** Starts a cluster in which each node also serves the etcd API. */
export async function startNodesWithEtcdPorts(size: number, directory: string) {
  const etcdAddresses = await freeAddresses(size);
  const flagsOf = (id: string) => ['--etcd', etcdAddresses[nodeIds(size).indexOf(id)] ?? ''];
  return { ...(await startNodes(size, directory, flagsOf)), etcdAddresses };
}

export function etcdCluster(etcd: Etcd, size: number): Subject {
  return { name: `etcd × ${size}`, start: directory => startEtcd(etcd, size, directory) };
}

const nodeIds = (size: number) => Array.from({ length: size }, (_, index) => `n${index + 1}`);

/** Starts a process of `raftline serve` for each node, and waits until all agree on a leader. */
export async function startNodes(
  size: number,
  directory: string | undefined,
  flagsOf: (id: string) => readonly string[],
  program = PROGRAM,
): Promise<RunningSubject & { readonly addresses: readonly string[] }> {
  const addresses = await freeAddresses(size);
  const members = addresses.map((address, index) => ({ id: `n${index + 1}`, address }));
  const memberList = members.map(({ id, address }) => `${id}=${address}`).join(',');
  const nodes = members.map(({ id, address }) => {
    const data = directory === undefined ? [] : ['--nodes', memberList, '--data', join(directory, id)];
    return new NodeProcess({ id, address }, { flags: [...data, ...flagsOf(id)], program });
  });
  const stop = async () => {
    await Promise.all(nodes.map(node => node.stop()));
  };
  const clients = members.map(({ address }) => connect(address));
  try {
    await Promise.all(nodes.map(node => node.start()));
    const address = await until('the nodes agree on a leader', async () => {
      const [first, ...others] = await Promise.all(
        clients.map(async client => (await client.status()).leader),
      );
      return others.every(other => other?.id === first?.id) && first?.address;
    });
    return { address, addresses, pids: nodes.map(node => node.pid ?? 0), stop };
  } catch (error) {
    await stop();
    throw error;
  } finally {
    await Promise.all(clients.map(client => client.close()));
  }
}

/** Starts one node and a client of it, and stops both after use. */
export async function withNode<T>(
  directory: string,
  flags: readonly string[],
  use: (client: Client, address: string) => Promise<T>,
): Promise<T> {
  const { address, stop } = await startNodes(1, mkdtempSync(`${directory}-`), () => flags);
  const client = connect(address, { timeout: 120_000 });
  try {
    // A new cluster starts at the lowest feature level. Clients that connect from here on use every feature.
    await until(
      'the feature level is raised',
      async () => (await client.status()).level === MAX_FEATURE_LEVEL,
    );
    return await use(client, address);
  } finally {
    await client.close();
    await stop();
  }
}
