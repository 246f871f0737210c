import { unlinkSync } from 'node:fs';
import { type FileSystem, makeDirectory, REAL_FILE_SYSTEM } from '../../server/disk/file-system.ts';
import { openLocked } from '../../server/disk/journal-open.ts';
import { Ledger } from '../../server/memory/ledger.ts';
import type { NodeOptions, RunningNode } from '../../server/node/options.ts';
import { UNLIMITED_HEAP } from '../../server/ports/memory.ts';
import type { Stage } from '../../server/stages/stages.ts';
import type { SimDisk } from '../disk/sim-disk.ts';
import type { SimHost } from './host.ts';
import type { HostOptions, Simulation } from './simulation.ts';
import { checkSweeps } from './sweep-check.ts';

export interface HostedNodeOptions extends Omit<NodeOptions, 'platform'>, HostOptions {
  /** Without a simulated disk, the data directory is a real one, which commands and tests can read and change. */
  readonly disk?: SimDisk;
}

/** A node in a simulated process. */
export interface HostedNode extends RunningNode {
  readonly host: SimHost;
  /** Like `kill -9`. */
  kill(): void;
}

/**
 * Starts a node as `raftline serve` does, in a new process on the machine that has the node's id as its name. An
 * exception or a disk failure ends the process, and then goes to `onThrow`.
 */
export async function startHostedNode(
  simulation: Simulation,
  stage: Stage,
  options: HostedNodeOptions,
): Promise<HostedNode> {
  const openDescriptors = new Set<number>();
  const kill = (): void => {
    host.kill();
    for (const fd of openDescriptors) files.close(fd);
  };
  const onThrow = (error: unknown): void => {
    kill();
    if (options.onThrow === undefined) throw error;
    options.onThrow(error);
  };
  const host = simulation.createHost(options.id, { ...options, onThrow });
  const files = options.disk?.filesFor(run => host.loop.poll(run)) ?? realFiles(host, openDescriptors);
  const { start } = await stage.load();
  const node = await start({
    ledger: new Ledger(UNLIMITED_HEAP),
    openJournal: async (path, identity, journalOptions) =>
      openLocked(path, identity, { ...journalOptions, files, fatal: onThrow }),
    ...options,
    platform: host,
  }).catch(error => {
    kill();
    throw error;
  });
  if (node.frontend !== undefined) checkSweeps(node.frontend);
  return { ...node, host, kill, close: () => node.close().then(kill) };
}

/** Real files whose syncs take simulated time and do nothing, since only a simulated disk can lose power. */
function realFiles({ clock }: SimHost, openDescriptors: Set<number>): FileSystem {
  const sync: FileSystem['fsync'] = (_fd, done) => void clock.after(0, () => done(null));
  return {
    ...REAL_FILE_SYSTEM,
    open: (path, flags, mode) => {
      const fd = REAL_FILE_SYSTEM.open(path, flags, mode);
      openDescriptors.add(fd);
      return fd;
    },
    close: fd => {
      if (openDescriptors.delete(fd)) REAL_FILE_SYSTEM.close(fd);
    },
    fdatasync: sync,
    fsync: sync,
    fsyncNow: () => {},
    remove: path => {
      unlinkSync(path);
      return true;
    },
    makeDirectory: path => makeDirectory(path),
  };
}
