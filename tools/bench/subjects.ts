import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { type Client, connect } from '../../client/client.ts';
import { Cluster, type ClusterOptions } from '../../lab/cluster/cluster.ts';
import { PROGRAM } from '../../lab/cluster/node-process.ts';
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
      const script = join(import.meta.dirname, 'echo.ts');
      const { child, line: address } = await startProcess(process.execPath, [script, String(size)]);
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
    start: directory => startNodes({ nodes: size, data: directory, flags, program }),
  };
}

/** One node of stage 0, which has no log. */
export const stageZero: Subject = {
  name: 'stage 0',
  start: () => startNodes({ stage: 0 }),
};

/** A cluster whose nodes and clients use TLS. */
export function encrypted(size: number): Subject {
  return {
    name: `${size} nodes with TLS`,
    start: async directory => {
      const certificates = join(directory, 'certificates');
      const nodes = Array.from({ length: size }, (_, index) => ({
        id: `n${index + 1}`,
        address: '127.0.0.1:1',
      }));
      // Its libraries take longer to load than most trials of the table `features` take to set up.
      const { makeCertificates } = await import('../../cli/commands/access/certificates.ts');
      await makeCertificates(certificates, { nodes, days: 1 });
      const path = (file: string) => join(certificates, file);
      const flagsOf = (id: string) => [
        ...['--tls-cert', path(`${id}.crt`), '--tls-key', path(`${id}.key`), '--tls-ca', path('ca.crt')],
        '--tls-optional', // `startNodes` connects without TLS
      ];
      const running = await startNodes({ nodes: size, data: directory, flagsOf });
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
      await using client = connect(running.address);
      await client.request('set-role', { role: user, read: ['/other/'], write: [''] });
      await client.request('set-user', { user, password: user, roles: [user] });
      await client.request('set-user', { user: 'root', password: user, all: true });
      await client.request('access', { on: true });
      return { ...running, address: `raftline://${user}@${running.address}` };
    },
  };
}

export function etcdCluster(etcd: Etcd, size: number): Subject {
  return { name: `etcd × ${size}`, start: directory => startEtcd(etcd, size, directory) };
}

export interface RunningNodes extends RunningSubject, AsyncDisposable {
  readonly cluster: Cluster;
  /** With `hasEtcd`, the etcd port of each node. */
  readonly etcdAddresses: readonly string[];
}

/** Starts nodes, and waits for their leader. */
export async function startNodes(options: ClusterOptions): Promise<RunningNodes> {
  const cluster = await Cluster.start(options);
  const stop = () => cluster.stop();
  try {
    const { address } = await cluster.leader();
    const etcdAddresses = cluster.nodes.flatMap(({ etcdAddress }) => etcdAddress ?? []);
    const pids = cluster.nodes.map(({ pid }) => pid ?? 0);
    return { address, cluster, etcdAddresses, pids, stop, [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

/** Starts one node and a client of it, and stops both after use. */
export async function withNode<T>(
  directory: string,
  flags: readonly string[],
  use: (client: Client, address: string) => Promise<T>,
): Promise<T> {
  await using node = await startNodes({ nodes: 1, data: mkdtempSync(`${directory}-`), flags });
  await using client = connect(node.address, { timeout: 120_000 });
  return await use(client, node.address);
}
