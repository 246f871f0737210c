import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { makeCertificates } from '../../cli/access/certificates.ts';
import { connect } from '../../client/client.ts';
import { Cluster } from '../../lab/cluster/cluster.ts';
import { LiveCluster } from '../../lab/cluster/live.ts';
import { NodeProcess } from '../../lab/cluster/node-process.ts';
import { STAGES } from '../../stages/stages.ts';
import { type Etcd, startEtcd } from './etcd.ts';
import { freePorts } from './ports.ts';
import { type RunningSubject, startProcess, stopProcess } from './processes.ts';
import { CA_PATH_ENV } from './requests.ts';

/** A server or cluster that can be measured. `start` gets an empty directory on a real disk. */
export interface Subject {
  readonly name: string;
  readonly start: (directory: string) => Promise<RunningSubject>;
}

/** The stage that `raftline serve` runs. */
const LAST_STAGE = STAGES.at(-1)?.number ?? 0;
const ELECTION_TIMEOUT_MS = 30_000;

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

/** One node of a stage without a log. */
export function stage(number: number, flags: readonly string[] = []): Subject {
  const stageFlags = ['--stage', String(number), ...flags];
  return { name: `stage ${number}`, start: () => startNodes(1, stageFlags, undefined) };
}

/** A cluster of the last stage. `nameSuffix` describes the flags. `program` selects another version of raftline. */
export function cluster(
  size: number,
  flags: readonly string[] = [],
  nameSuffix = '',
  program: string | undefined = undefined,
): Subject {
  const all = ['--stage', String(LAST_STAGE), ...flags];
  return {
    name: `${size === 1 ? '1 node' : `${size} nodes`}${nameSuffix}`,
    start: directory => startNodes(size, all, directory, undefined, program),
  };
}

/** A cluster whose nodes and clients speak TLS. */
export function encrypted(size: number): Subject {
  return {
    name: `${size} nodes with TLS`,
    start: async directory => {
      const certificates = join(directory, 'certificates');
      const nodes = Array.from({ length: size }, (_, index) => ({
        id: `n${index + 1}`,
        address: '127.0.0.1:1',
      }));
      await makeCertificates(certificates, { nodes, days: 1 });
      const path = (file: string) => join(certificates, file);
      const flagsOf = (id: string) => [
        ...['--tls-cert', path(`${id}.crt`), '--tls-key', path(`${id}.key`), '--tls-ca', path('ca.crt')],
        '--tls-optional', // `leaderOf` connects without TLS
      ];
      const running = await startNodes(size, ['--stage', String(LAST_STAGE)], directory, flagsOf);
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

/** A cluster of the lab. With `isWatched`, the lab also sends all events to a page. */
export function lab(size: number, isWatched: boolean): Subject {
  return {
    name: isWatched ? 'lab with a page' : 'lab',
    start: async directory => {
      let live: LiveCluster | undefined;
      const cluster = await Cluster.start({
        nodes: size,
        data: directory,
        onReport: (node, report) => live?.report(node, report),
      });
      live = new LiveCluster(cluster, () => {});
      if (isWatched) live.watch(() => {});
      const leader = await cluster.waitForLeader(ELECTION_TIMEOUT_MS);
      if (leader === undefined) {
        await cluster.stop();
        throw new Error(`no leader after ${ELECTION_TIMEOUT_MS / 1_000} s`);
      }
      const pids = cluster.nodes.map(node => node.pid ?? 0);
      return { address: leader.address, pids, stop: () => cluster.stop() };
    },
  };
}

/** The port for etcd's clients at the leader of a cluster. */
export function etcdPort(size: number): Subject {
  return {
    name: `${size} nodes with etcd's client`,
    start: async directory => {
      const ports = await freePorts(size);
      const addressOf = (id: string) => `127.0.0.1:${ports[Number(id.slice(1)) - 1]}`;
      const flags = ['--stage', String(LAST_STAGE)];
      const running = await startNodes(size, flags, directory, id => ['--etcd', addressOf(id)]);
      const client = connect(running.address);
      const { node } = await client.status().finally(() => client.close());
      return { ...running, address: addressOf(node) };
    },
  };
}

export function etcdCluster(etcd: Etcd, size: number): Subject {
  return { name: `etcd × ${size}`, start: directory => startEtcd(etcd, size, directory) };
}

/** Starts a process of `raftline serve` for each node, and waits for a leader. */
async function startNodes(
  size: number,
  stageFlags: readonly string[],
  directory: string | undefined,
  flagsOf: (id: string) => readonly string[] = () => [],
  program?: string,
): Promise<RunningSubject> {
  const ports = await freePorts(size);
  const addresses = ports.map((port, index) => ({ id: `n${index + 1}`, address: `127.0.0.1:${port}` }));
  const memberList = addresses.map(({ id, address }) => `${id}=${address}`).join(',');
  const nodes = addresses.map(({ id, address }) => {
    const data = directory === undefined ? [] : ['--nodes', memberList, '--data', join(directory, id)];
    const flags = [...stageFlags, ...data, ...flagsOf(id)];
    return new NodeProcess({ id, address }, { flags, ...(program !== undefined && { program }) });
  });
  const stop = async () => {
    await Promise.all(nodes.map(node => node.stop()));
  };
  try {
    await Promise.all(nodes.map(node => node.start()));
    const address = await waitForLeader(addresses.map(node => node.address));
    return { address, pids: nodes.map(node => node.pid ?? 0), stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

/** Waits until all nodes agree on a leader, and returns its address. */
async function waitForLeader(addresses: readonly string[]): Promise<string> {
  const clients = addresses.map(address => connect(address));
  try {
    for (const deadline = performance.now() + ELECTION_TIMEOUT_MS; performance.now() < deadline; ) {
      const statuses = await Promise.all(clients.map(client => client.status()));
      const leader = statuses[0]?.leader?.address;
      if (leader !== undefined && statuses.every(status => status.leader?.address === leader)) return leader;
      await new Promise(resolve => setTimeout(resolve, 50));
    }
    throw new Error(`no leader after ${ELECTION_TIMEOUT_MS / 1_000} s`);
  } finally {
    await Promise.all(clients.map(client => client.close()));
  }
}
