import { join } from 'node:path';
import { makeCertificates } from '../../cli/commands/access/certificates.ts';
import { requestOnce } from '../../lab/cluster/node-process.ts';
import { until } from '../../lab/cluster/poll.ts';
import { type Etcd, postToEtcd, startEtcd } from '../bench/etcd.ts';
import { startNodes } from '../bench/subjects.ts';
import { freeAddress } from '../shared/free-ports.ts';

const REQUEST_TIMEOUT_MS = 30_000;

export interface ServerRequirements {
  /** The number of nodes; by default 1. */
  readonly nodes?: number;
  /** Whether the endpoint speaks TLS. This needs a single node. */
  readonly isEncrypted?: boolean;
}

/** An etcd or raftline cluster that serves etcd clients. */
export interface Server {
  readonly name: 'etcd' | 'raftline';
  /** The etcd client address of each node, such as `127.0.0.1:2379`. */
  readonly endpoints: readonly string[];
  /** With TLS: the server's certificate and key, and the CA certificate. */
  readonly certificate?: Certificate;
  /** Writes a key. For raftline, this uses the line protocol instead of the etcd port. */
  set(key: string, value: string): Promise<void>;
  /** Kills the leader with SIGKILL. Resolves with a function that restarts it. */
  killLeader(): Promise<() => Promise<void>>;
  /** The hash of the state at each node, once all nodes have applied the same changes. */
  hashes(): Promise<readonly string[]>;
  stop(): Promise<void>;
}

/** The paths of PEM files. */
export interface Certificate {
  readonly cert: string;
  readonly key: string;
  readonly authority: string;
}

/** Creates a certificate for a node at 127.0.0.1. */
async function makeCertificate(directory: string): Promise<Certificate> {
  await makeCertificates(directory, { nodes: [{ id: 'n1', address: '127.0.0.1:1' }], days: 1 });
  const path = (file: string) => join(directory, file);
  return { cert: path('n1.crt'), key: path('n1.key'), authority: path('ca.crt') };
}

export async function startEtcdServer(
  etcd: Etcd,
  directory: string,
  { isEncrypted = false, nodes = 1 }: ServerRequirements,
): Promise<Server> {
  const certificate = isEncrypted ? await makeCertificate(join(directory, 'certificates')) : undefined;
  const tlsAddress = await freeAddress();
  // etcd listens with and without TLS, and this module uses the plaintext port.
  const flags = certificate && ['--cert-file', certificate.cert, '--key-file', certificate.key];
  const cluster = await startEtcd(etcd, nodes, directory, flags, certificate && tlsAddress);
  const { address } = cluster;
  return {
    name: 'etcd',
    endpoints: certificate ? [tlsAddress] : cluster.nodes.map(node => node.address),
    ...(certificate && { certificate }),
    set: async (key, value) => {
      await postToEtcd(address, 'kv/put', { key: base64(key), value: base64(value) });
    },
    killLeader: async () => {
      const leader = await cluster.leader();
      await leader.process.kill();
      return () => leader.process.start();
    },
    hashes: async () => {
      await cluster.leader();
      return convergedHashes(cluster.nodes, async node => {
        const { hash, header } = await postToEtcd(node.address, 'maintenance/hashkv', {});
        return { hash: String(hash), applied: Number(header.revision) };
      });
    },
    stop: cluster.stop,
  };
}

const base64 = (text: string) => Buffer.from(text).toString('base64');

export async function startRaftlineServer(
  directory: string,
  { isEncrypted = false, nodes = 1 }: ServerRequirements,
): Promise<Server> {
  const certificate = isEncrypted ? await makeCertificate(join(directory, 'certificates')) : undefined;
  const tlsFlags = certificate && [
    ...['--tls-cert', certificate.cert, '--tls-key', certificate.key],
    ...['--tls-ca', certificate.authority, '--tls-optional'],
  ];
  const { cluster, etcdAddresses, stop } = await startNodes({
    nodes,
    data: directory,
    hasEtcd: true,
    flags: tlsFlags ?? [],
  });
  const request = async (address: string, line: object) => {
    const reply = JSON.parse(await requestOnce(address, JSON.stringify(line), REQUEST_TIMEOUT_MS));
    if (!reply.ok) throw new Error(`raftline rejected ${JSON.stringify(line)}: ${JSON.stringify(reply)}`);
    return reply;
  };
  return {
    name: 'raftline',
    endpoints: etcdAddresses,
    ...(certificate && { certificate }),
    set: async (key, value) => {
      await request((await cluster.leader()).address, { op: 'set', key, value });
    },
    killLeader: async () => {
      const node = await cluster.leader();
      await node.kill();
      return () => node.start();
    },
    hashes: async () => {
      await cluster.leader();
      return convergedHashes(cluster.nodes, node => request(node.address, { op: 'hash' }));
    },
    stop,
  };
}

/** Polls the hashes of all nodes until they have applied the same entries. */
function convergedHashes<Node>(
  nodes: readonly Node[],
  fetchHash: (node: Node) => Promise<{ readonly hash: string; readonly applied: number }>,
): Promise<readonly string[]> {
  return until('the nodes have applied the same changes', async () => {
    const states = await Promise.all(nodes.map(fetchHash));
    return states.every(({ applied }) => applied === states[0]?.applied) && states.map(({ hash }) => hash);
  });
}
