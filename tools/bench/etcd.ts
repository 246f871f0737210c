import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../lab/cluster/poll.ts';
import { freePorts } from '../shared/free-ports.ts';
import { Daemon, type RunningSubject } from './processes.ts';

export interface Etcd {
  readonly program: string;
  readonly version: string;
  /** Whether etcd's own Go client can be used. It needs Go. */
  readonly hasGoClient: boolean;
}

/** The Go module of the load generator, and the packages of etcd that it requires. */
const GO_MODULE = 'tools/bench/etcd-load';
const ETCD_SERVER_PACKAGE = 'go.etcd.io/etcd/server/v3';
const BENCHMARK_TOOL_PACKAGE = 'go.etcd.io/etcd/v3/tools/benchmark';

/** Builds etcd's `benchmark` tool, and returns its path; undefined without Go. */
export function buildBenchmarkTool(): string | undefined {
  return buildWithGo(GO_MODULE, BENCHMARK_TOOL_PACKAGE, 'benchmark');
}

/**
 * Finds the etcd to compare with: the binary at this path, one built with Go, or the one on PATH. Returns undefined if
 * there is none. The first build takes minutes, and needs the network.
 */
export function findEtcd(program?: string): Etcd | undefined {
  const hasGoClient = buildWithGo(GO_MODULE, '.', 'etcd-load') !== undefined;
  if (program !== undefined) return etcdAt(program, hasGoClient);
  const built = buildWithGo(GO_MODULE, ETCD_SERVER_PACKAGE, 'etcd');
  const found = built === undefined ? undefined : etcdAt(built, hasGoClient);
  return found ?? etcdAt('etcd', hasGoClient);
}

function etcdAt(program: string, hasGoClient: boolean): Etcd | undefined {
  const { status, stdout } = spawnSync(program, ['--version'], { encoding: 'utf8' });
  const version = /etcd Version: (\S+)/.exec(stdout ?? '')?.[1];
  return status === 0 && version !== undefined ? { program, version, hasGoClient } : undefined;
}

const goOutput = (name: string) => join(import.meta.dirname, `../../.raftline/go/${name}`);

export const ETCD_LOAD_PROGRAM = goOutput('etcd-load');

/**
 * Builds a Go package from the module in `moduleDir`, or from one of its dependencies. Returns the path of the binary, or
 * undefined if it cannot be built.
 */
export function buildWithGo(moduleDir: string, source: string, name: string): string | undefined {
  const program = goOutput(name);
  if (spawnSync('go', ['version']).status !== 0) return undefined;
  if (!existsSync(program))
    console.error(`building ${name} with Go: this happens once, and can take minutes`);
  const cwd = join(import.meta.dirname, `../../${moduleDir}`);
  const built = spawnSync('go', ['build', '-o', program, source], { cwd, encoding: 'utf8' });
  if (built.status === 0) return program;
  console.error(`Go cannot build ${name}, so the benchmark runs without it: ${built.stderr}`);
  return undefined;
}

export interface EtcdNode {
  /** The address for clients, as `127.0.0.1:2379`. */
  readonly address: string;
  readonly process: Daemon;
}

export interface EtcdCluster extends RunningSubject {
  readonly nodes: readonly EtcdNode[];
  /** Waits until all nodes agree on a leader. */
  leader(): Promise<EtcdNode>;
}

/**
 * Starts an etcd cluster with default settings, and these flags. Each node has its own process and directory. With `tlsAddress`,
 * a single node also listens with TLS at this address.
 */
export async function startEtcd(
  { program }: Etcd,
  size: number,
  directory: string,
  moreFlags: readonly string[] = [],
  tlsAddress?: string,
): Promise<EtcdCluster> {
  const ports = await freePorts(2 * size);
  const members = Array.from({ length: size }, (_, index) => ({
    name: `n${index + 1}`,
    address: `127.0.0.1:${ports[2 * index]}`,
    peer: `http://127.0.0.1:${ports[2 * index + 1]}`,
  }));
  const initialCluster = members.map(({ name, peer }) => `${name}=${peer}`).join(',');
  const nodes = members.map(({ name, address, peer }) => {
    const data = join(directory, name);
    mkdirSync(data, { recursive: true, mode: 0o700 });
    const client = `http://${address}`;
    const listen = tlsAddress === undefined ? client : `${client},https://${tlsAddress}`;
    const clientFlags = ['--listen-client-urls', listen, '--advertise-client-urls', client];
    const peerFlags = ['--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer];
    const memberFlags = ['--name', name, '--data-dir', data, '--initial-cluster', initialCluster];
    const flags = [...memberFlags, ...clientFlags, ...peerFlags, ...moreFlags];
    return { address, process: new Daemon(program, flags) };
  });
  const stop = async () => {
    await Promise.all(nodes.map(node => node.process.stop()));
  };
  try {
    for (const node of nodes) await node.process.start();
    const { address } = await waitForLeader(nodes);
    const pids = nodes.map(node => node.process.pid);
    return { address, pids, nodes, leader: () => waitForLeader(nodes), stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

function waitForLeader(nodes: readonly EtcdNode[]): Promise<EtcdNode> {
  return until('the nodes of etcd agree on a leader', async () => {
    const statuses = await Promise.all(nodes.map(({ address }) => postToEtcd(address, 'maintenance/status')));
    const leader = statuses[0]?.leader;
    const isAgreed = statuses.every(status => status.leader === leader);
    return isAgreed && nodes[statuses.findIndex(({ header }) => header.member_id === leader)];
  });
}

/** Sends a request to etcd as JSON over HTTP. */
export async function postToEtcd(address: string, path: string, body: object = {}) {
  const response = await fetch(`http://${address}/v3/${path}`, {
    method: 'POST',
    body: JSON.stringify(body),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`etcd rejected ${path}: ${text}`);
  return JSON.parse(text) as {
    header: { member_id: string; revision: string };
    leader?: string;
    hash?: number;
  };
}
