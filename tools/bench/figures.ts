import {
  measureConnections,
  measureHandover,
  measureLeases,
  measureSessions,
  possibleConnections,
} from './crowds.ts';
import { measureLogins } from './logins.ts';
import { type Spread, spread } from './measure.ts';
import { measureReplay } from './replay.ts';
import { measureCompaction, measureSnapshots } from './snapshots.ts';
import { measureStandstill } from './standstill.ts';
import { measureStart } from './start.ts';

/** One measured number, with a description of its goal. */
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

const start: Figure = {
  name: 'start',
  title: 'Start',
  about:
    'The time from the start of a process until it listens: a node with an empty directory, compared with a bare Node.js server.',
  estimateMs: isQuick => (isQuick ? 1_500 : 5_000),
  async measure(directory, isQuick) {
    const { bare, node, above } = await measureStart(directory, isQuick ? 5 : 15);
    const inMs = { unit: 'ms', digits: 0 };
    return [
      { name: 'bare Node', value: bare, ...inMs },
      { name: 'a node', value: node, ...inMs },
      { name: 'a node above bare Node', value: above, ...inMs, goal: 'at most 30 ms' },
    ];
  },
};

const replay: Figure = {
  name: 'replay',
  title: 'Replay',
  about:
    'A new process reads a log, checks the checksum of each entry, and parses it. The values have 100 bytes.',
  estimateMs: isQuick => (isQuick ? 6_000 : 30_000),
  async measure(directory, isQuick) {
    const { entries, entriesPerSecond } = await measureReplay(directory, isQuick ? 100_000 : 1_000_000, 5);
    const goal = isQuick ? {} : { goal: 'at least 600,000' };
    const name = `${entries.toLocaleString('en')} entries`;
    return [{ name, value: entriesPerSecond, unit: 'a second', digits: 0, ...goal }];
  },
};

const logins: Figure = {
  name: 'logins',
  title: 'A flood of wrong passwords',
  about: 'The 99th percentile of write latency, without and with 100 connections that guess passwords.',
  estimateMs: isQuick => (isQuick ? 5_000 : 12_000),
  async measure(directory, isQuick) {
    const { quiet, flooded } = await measureLogins(directory, isQuick ? 3 : 9);
    const inMs = { unit: 'ms', digits: 1 };
    return [
      { name: 'without', value: quiet, ...inMs },
      { name: 'during the flood', value: flooded, ...inMs, goal: 'at most twice as long' },
    ];
  },
};

const snapshots: Figure = {
  name: 'snapshots',
  title: 'Writes during a snapshot',
  about:
    'One node and 64 callers. The median latency while a snapshot is written, divided by that just before, and the longest ' +
    'time without any reply.',
  estimateMs: isQuick => (isQuick ? 25_000 : 130_000),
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
    const standstill = spread([await measureStandstill()]);
    lines.push({ name: 'a program that only computes: pause', value: standstill, unit: 'ms', digits: 1 });
    const compactionRatio = await measureCompaction(directory, isQuick ? 4_000 : 8_000, 3);
    const goal = 'at least 0.95';
    const name = '1,000 keys of 1 KB: rate, relative to a node without snapshots';
    return [...lines, { name, value: compactionRatio, unit: '×', digits: 2, goal }];
  },
};

const crowds: Figure = {
  name: 'crowds',
  title: 'Many clients, leases and waiters',
  about:
    'One node. What it keeps for a client that overwrites a few keys, how long clients take to connect at once, how long a ' +
    'write waits while many leases expire, and the bytes with which the next client gets a lock.',
  estimateMs: isQuick => (isQuick ? 90_000 : 180_000),
  async measure(directory, isQuick) {
    const rounds = isQuick ? 1 : 3;
    const measured = async (measure: () => Promise<number>) => {
      const values: number[] = [];
      for (let round = 0; round < rounds; round += 1) values.push(await measure());
      return spread(values);
    };
    const formatCount = (count: number) => count.toLocaleString('en');
    const connections = possibleConnections(isQuick ? 2_000 : 10_000);
    const leases = isQuick ? 20_000 : 100_000;
    const sessions = await measured(() => measureSessions(directory, 20, 1_100));
    const connecting: { node: number; bare: number }[] = [];
    for (let round = 0; round < rounds; round += 1)
      connecting.push(await measureConnections(directory, connections));
    const leaseExpiry = await measured(() => measureLeases(directory, leases));
    const handovers: FigureLine[] = [];
    for (const waiterCount of [10, 1_000]) {
      const value = await measured(() => measureHandover(directory, waiterCount));
      const name = `a lock with ${formatCount(waiterCount)} clients that wait`;
      handovers.push({ name, value, unit: 'bytes', digits: 0, goal: 'the same for any queue' });
    }
    return [
      { name: 'a session', value: sessions, unit: 'bytes', digits: 0, goal: 'at most 10,000' },
      {
        name: `${formatCount(connections)} connections`,
        value: spread(connecting.map(({ node }) => node)),
        unit: 's',
        digits: 2,
        goal: 'at most 1.5 s for 10,000',
      },
      {
        name: 'as many to a bare server',
        value: spread(connecting.map(({ bare }) => bare)),
        unit: 's',
        digits: 2,
      },
      {
        name: `a write while ${formatCount(leases)} leases expire`,
        value: leaseExpiry,
        unit: 'ms',
        digits: 1,
        goal: 'at most 50 ms',
      },
      ...handovers,
    ];
  },
};

export const FIGURES: readonly Figure[] = [start, replay, logins, snapshots, crowds];
