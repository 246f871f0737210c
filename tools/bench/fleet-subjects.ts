import { PROGRAM } from '../../lab/cluster/node-process.ts';
import { type Etcd, startEtcd } from './etcd.ts';
import type { FleetTask } from './requests.ts';
import { type SecureServer, secureEtcd, secureRaftline } from './secure-clusters.ts';
import { startNodes } from './subjects.ts';

const NODE_COUNT = 3;

export interface FleetNode {
  readonly address: string;
  readonly pid: number;
  /** Starts the node again after it was killed. */
  restart(): Promise<void>;
}

export interface FleetCluster extends AsyncDisposable {
  /** Waits until all nodes follow one leader, and returns them with the leader first. */
  nodes(): Promise<FleetNode[]>;
}

/** A column of the table `fleet`: a kind of cluster, and how applications reach it. */
export interface FleetSubject {
  readonly name: string;
  readonly protocol: FleetTask['protocol'];
  /** The parts of the table that are measured for it. */
  readonly parts: readonly FleetPart[];
  /** For the part `users`. */
  readonly secureServer: SecureServer;
  start(directory: string): Promise<FleetCluster>;
}

export const FLEET_PARTS = ['start', 'users', 'failover', 'idle', 'disk'] as const;
export type FleetPart = (typeof FLEET_PARTS)[number];

function withLeaderFirst<Node>(nodes: readonly Node[], leader: Node): Node[] {
  return [leader, ...nodes.filter(node => node !== leader)];
}

async function startEtcdNodes(etcd: Etcd, directory: string): Promise<FleetCluster> {
  const cluster = await startEtcd(etcd, NODE_COUNT, directory);
  return {
    nodes: async () =>
      withLeaderFirst(cluster.nodes, await cluster.leader()).map(({ address, process }) => ({
        address,
        pid: process.pid,
        restart: () => process.stop().then(() => process.start()),
      })),
    [Symbol.asyncDispose]: cluster.stop,
  };
}

function raftline(
  name: string,
  protocol: FleetSubject['protocol'],
  parts: readonly FleetPart[],
  program = PROGRAM,
): FleetSubject {
  const start = async (data: string): Promise<FleetCluster> => {
    const hasEtcd = protocol === 'etcd';
    const { cluster, stop } = await startNodes({ nodes: NODE_COUNT, data, hasEtcd, program });
    return {
      nodes: async () =>
        withLeaderFirst(cluster.nodes, await cluster.leader()).map(node => ({
          address: node.etcdAddress ?? node.address,
          pid: node.pid ?? 0,
          restart: () => node.restart(),
        })),
      [Symbol.asyncDispose]: stop,
    };
  };
  return { name, protocol, parts, start, secureServer: secureRaftline(program) };
}

/** etcd comes first, since the others are compared with it. `otherProgram` is another version of raftline. */
export function fleetSubjects(etcd: Etcd, otherProgram?: string): FleetSubject[] {
  return [
    {
      name: 'etcd',
      protocol: 'etcd',
      parts: FLEET_PARTS,
      start: data => startEtcdNodes(etcd, data),
      secureServer: secureEtcd(etcd),
    },
    raftline('raftline', 'lines', FLEET_PARTS),
    raftline('etcd port', 'etcd', ['start', 'users', 'idle', 'disk']),
    raftline('client library', 'library', ['start', 'failover']),
    ...(otherProgram === undefined ? [] : [raftline('other version', 'lines', FLEET_PARTS, otherProgram)]),
  ];
}
