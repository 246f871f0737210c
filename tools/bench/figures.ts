import { mkdtempSync } from 'node:fs';
import { PROGRAM } from '../../lab/cluster/node-process.ts';
import { measureConnections, measureHandover, measureLeases, possibleConnections } from './crowds.ts';
import { measureDiscovery, OUTAGE_MS } from './discovery.ts';
import { measureFirstWrite } from './first-write.ts';
import { type Spread, spread } from './measure.ts';
import { measureRender } from './render.ts';
import { type Disruption, measureLimitedRestart, measureRestart } from './restart.ts';
import { secureRaftline, startSecureCluster, USER_COUNT } from './secure-clusters.ts';
import { measureSnapshots } from './snapshots.ts';
import { cluster, echo } from './subjects.ts';

export interface FigureLine {
  readonly name: string;
  readonly value: Spread;
  readonly unit: string;
  /** Digits after the decimal point. */
  readonly digits: number;
  readonly goal?: string;
}

/** A standalone measurement, as opposed to a table row under load. */
export interface Figure {
  readonly name: string;
  readonly title: string;
  readonly about: string;
  readonly estimateMs: (isQuick: boolean) => number;
  readonly measure: (directory: string, isQuick: boolean) => Promise<readonly FigureLine[]>;
}

export interface MeasuredFigure {
  readonly figure: Figure;
  readonly lines: readonly FigureLine[];
}

const snapshots: Figure = {
  name: 'snapshots',
  title: 'Writes during a snapshot',
  about:
    'One node and 64 callers. "latency" is the median latency during a snapshot, relative to the median just before it. ' +
    '"pause" is the longest interval without a reply.',
  estimateMs: isQuick => (isQuick ? 15_000 : 70_000),
  async measure(directory, isQuick) {
    const stores = [
      { keys: isQuick ? 2_000 : 5_000, size: 10_000, label: 'values of 10 KB' },
      { keys: isQuick ? 50_000 : 1_000_000, size: 100, label: 'small values' },
    ];
    const lines: FigureLine[] = [];
    for (const { label, ...store } of stores) {
      const measured = await measureSnapshots(directory, { ...store, rounds: isQuick ? 3 : 5 });
      const name = `${store.keys.toLocaleString('en')} keys, ${label}`;
      const inMs = { unit: 'ms', digits: 1 };
      lines.push(
        { name: `${name}: latency`, value: measured.ratio, unit: '×', digits: 2, goal: 'at most 1.5' },
        { name: `${name}: pause before`, value: measured.quietPause, ...inMs },
        { name: `${name}: pause`, value: measured.pause, ...inMs, goal: 'at most 20 ms' },
      );
    }
    return lines;
  },
};

const crowds: Figure = {
  name: 'crowds',
  title: 'Many clients, leases and waiters',
  about:
    'One node. The time for many clients to connect simultaneously, the latency of a write during a mass lease expiry, ' +
    'and the network traffic of handing a lock to the next waiter.',
  estimateMs: isQuick => (isQuick ? 80_000 : 160_000),
  async measure(directory, isQuick) {
    const lines: FigureLine[] = [];
    const addLine = async (line: Omit<FigureLine, 'value'>, measure: () => Promise<number>) => {
      const values: number[] = [];
      for (let round = 0; round < (isQuick ? 1 : 3); round += 1) values.push(await measure());
      lines.push({ ...line, value: spread(values) });
    };
    const clients = possibleConnections(isQuick ? 2_000 : 10_000);
    for (const subject of [cluster(1), echo(100)]) {
      const name = `${clients.toLocaleString('en')} connections, ${subject.name}`;
      const goal = subject.name === 'echo' ? {} : { goal: 'at most 1.5 s for 10,000' };
      await addLine({ name, unit: 's', digits: 2, ...goal }, () =>
        measureConnections(subject, directory, clients),
      );
    }
    const leases = isQuick ? 20_000 : 100_000;
    const name = `a write while ${leases.toLocaleString('en')} leases expire`;
    await addLine({ name, unit: 'ms', digits: 1, goal: 'at most 50 ms' }, () =>
      measureLeases(directory, leases),
    );
    for (const waiters of [10, 1_000]) {
      const name = `a lock with ${waiters.toLocaleString('en')} waiters`;
      const goal = 'independent of the queue length';
      await addLine({ name, unit: 'bytes', digits: 0, goal }, () => measureHandover(directory, waiters));
    }
    return lines;
  },
};

const QUICK_USER_COUNT = 20;
/** What the pod in examples/deploy requests. */
const LIMITED_CORES = 0.25;

const restart: Figure = {
  name: 'restart',
  title: 'A rolling restart with many users',
  about:
    `Three nodes with TLS. Each of ${USER_COUNT} users (${QUICK_USER_COUNT} with --quick) holds a lock, and sends a request every second. ` +
    'The nodes restart one by one, and then the one with the most clients is killed. ' +
    `Both are repeated with each node held to ${LIMITED_CORES} cores.`,
  estimateMs: isQuick => (isQuick ? 75_000 : 180_000),
  async measure(directory, isQuick) {
    const userCount = isQuick ? QUICK_USER_COUNT : USER_COUNT;
    await using nodes = await startSecureCluster(
      secureRaftline(PROGRAM),
      userCount,
      mkdtempSync(`${directory}-`),
    );
    const { restart, crash } = await measureRestart(nodes, userCount);
    if (restart.lostLocks + restart.failedRequests + crash.lostLocks > 0) process.exitCode = 1;
    const linesOf = (phase: string, seen: Disruption): FigureLine[] => [
      { name: `${phase}: lost locks`, value: spread([seen.lostLocks]), unit: `of ${userCount}`, digits: 0 },
      {
        name: `${phase}: failed requests`,
        value: spread([seen.failedRequests]),
        unit: `of ${seen.requests}`,
        digits: 0,
      },
      { name: `${phase}: slowest request`, value: spread([seen.slowestRequestMs]), unit: 'ms', digits: 0 },
    ];
    const lines = [...linesOf('restart', restart), ...linesOf('kill -9', crash)];
    const limited = await measureLimitedRestart(nodes, userCount, LIMITED_CORES);
    if (limited === undefined) return lines;
    if (limited.restart.lostLocks > 0) process.exitCode = 1;
    return [
      ...lines,
      ...linesOf(`restart, ${LIMITED_CORES} cores`, limited.restart),
      ...linesOf(`kill -9, ${LIMITED_CORES} cores`, limited.crash),
    ];
  },
};

const REGISTERED_CLIENTS = 5_000;
const QUICK_REGISTERED_CLIENTS = 300;

const discovery: Figure = {
  name: 'discovery',
  title: 'Registered instances during faults of the cluster',
  about:
    `Three nodes. Each of ${REGISTERED_CLIENTS.toLocaleString('en')} clients (${QUICK_REGISTERED_CLIENTS} with --quick) registers an instance, ` +
    `with the default TTL. They share one process. The lost quorum and the outage last ${OUTAGE_MS / 1_000} s. ` +
    '"removed" counts the healthy instances that left the list, however briefly.',
  estimateMs: isQuick => (isQuick ? 150_000 : 200_000),
  async measure(directory, isQuick) {
    const clients = possibleConnections(isQuick ? QUICK_REGISTERED_CLIENTS : REGISTERED_CLIENTS);
    const results = await measureDiscovery(directory, clients);
    if (results.some(({ isBusy, removed }) => !isBusy && removed > 0)) process.exitCode = 1;
    return results.flatMap(({ fault, isBusy, listed, removed, revisions }) => [
      {
        name: `${fault}: removed`,
        value: spread([removed]),
        unit: `of ${listed}`,
        digits: 0,
        ...(!isBusy && { goal: 'none' }),
      },
      { name: `${fault}: written`, value: spread([revisions]), unit: 'revisions', digits: 0 },
    ]);
  },
};

const firstWrite: Figure = {
  name: 'first-write',
  title: 'The first write of a new cluster',
  about: 'Three nodes start at once on empty directories. The time includes the start of Node.js.',
  estimateMs: isQuick => (isQuick ? 8_000 : 25_000),
  async measure(directory, isQuick) {
    const lines: FigureLine[] = [];
    for (const flags of [[], ['--election-timeout', '10000']]) {
      const values: number[] = [];
      for (let round = 0; round < (isQuick ? 3 : 11); round += 1)
        values.push(await measureFirstWrite(directory, flags));
      const name = flags.join(' ') || 'default flags';
      lines.push({ name, value: spread(values), unit: 's', digits: 2, goal: 'at most 0.8 s' });
    }
    return lines;
  },
};

const RENDERED_VALUES = 40_000;

const render: Figure = {
  name: 'render',
  title: 'Rendering a large document',
  about:
    `One node has imported a file of ${RENDERED_VALUES.toLocaleString('en')} values, which raftline renders in the same format. ` +
    "If Mike Farah's yq is on PATH, it reads and prints that file.",
  estimateMs: isQuick => (isQuick ? 20_000 : 40_000),
  async measure(directory, isQuick) {
    const times = await measureRender(directory, RENDERED_VALUES, isQuick ? 3 : 11);
    return times.map(([name, value]) => ({ name, value, unit: 's', digits: 2 }));
  },
};

export const FIGURES: readonly Figure[] = [snapshots, crowds, restart, discovery, firstWrite, render];
