import { dirname, join } from 'node:path';
import { PROGRAM } from '../../lab/cluster/node-process.ts';
import { type Etcd, startEtcd } from './etcd.ts';
import type { FleetTask } from './requests.ts';
import { type SecureServer, secureEtcd, secureRaftline } from './secure-clusters.ts';
import { startNodes } from './subjects.ts';

export const NODE_COUNT = 3;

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
  /** The path of the client library, if it is that of another version. */
  readonly library?: string;
  /** The parts of the table that are measured for it. */
  readonly parts: readonly FleetPart[];
  /** For the part `users`. */
  readonly secureServer: SecureServer;
  start(directory: string): Promise<FleetCluster>;
}

export const FLEET_PARTS = [
  'start',
  'users',
  'failover',
  'rest',
  'registered',
  'crowd',
  'idle',
  'disk',
] as const;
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

/** The names of the columns that the goals compare. */
export const SUBJECT_NAMES = {
  etcd: 'etcd',
  lines: 'raftline',
  etcdPort: 'etcd port',
  library: 'client library',
  otherLibrary: 'other library',
} as const;

const COMMON_PARTS: readonly FleetPart[] = ['start', 'users', 'failover', 'rest', 'idle', 'disk'];
const LIBRARY_PARTS: readonly FleetPart[] = ['start', 'failover', 'rest', 'registered'];

function otherVersion(program: string): FleetSubject[] {
  const library = join(dirname(program), 'client', 'client.js');
  return [
    raftline('other version', 'lines', COMMON_PARTS, program),
    { ...raftline(SUBJECT_NAMES.otherLibrary, 'library', LIBRARY_PARTS, program), library },
  ];
}

/** etcd comes first, since the others are compared with it. `otherProgram` is another version of raftline. */
export function fleetSubjects(etcd: Etcd, otherProgram?: string): FleetSubject[] {
  return [
    {
      name: SUBJECT_NAMES.etcd,
      protocol: 'etcd',
      parts: COMMON_PARTS,
      start: data => startEtcdNodes(etcd, data),
      secureServer: secureEtcd(etcd),
    },
    raftline(SUBJECT_NAMES.lines, 'lines', [...COMMON_PARTS, 'crowd']),
    raftline(SUBJECT_NAMES.etcdPort, 'etcd', ['start', 'users', 'rest', 'idle', 'disk']),
    raftline(SUBJECT_NAMES.library, 'library', LIBRARY_PARTS),
    ...(otherProgram === undefined ? [] : otherVersion(otherProgram)),
  ];
}
