import {
  closeSync,
  fdatasyncSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  rmSync,
  statfsSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { spread } from './measure.ts';

/** Names of file systems, by the number that statfs(2) gives them. */
const FILE_SYSTEM_NAMES: ReadonlyMap<number, string> = new Map([
  [0xef53, 'ext4'],
  [0x58465342, 'xfs'],
  [0x9123683e, 'btrfs'],
  [0x2fc12fc1, 'zfs'],
  [0xf2f52010, 'f2fs'],
  [0x794c7630, 'overlay'],
  [0x6969, 'nfs'],
  [0x01021994, 'tmpfs'],
  [0x858458f6, 'ramfs'],
]);
/** In-memory file systems. An fsync costs nothing there, so a measurement would be meaningless. */
const IN_MEMORY_FILE_SYSTEMS: ReadonlySet<string> = new Set(['tmpfs', 'ramfs']);
const SYNC_SAMPLES = 50;

/**
 * Creates a data directory that is removed when this process exits. By default it is inside the project, because the
 * system's temporary directory may be in memory.
 */
export function makeDirectory(parent = join(import.meta.dirname, '../../.raftline')): string {
  mkdirSync(parent, { recursive: true });
  const directory = mkdtempSync(join(parent, 'bench-'));
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => process.exit(130));
  return directory;
}

function fileSystemOf(path: string): string {
  const { type } = statfsSync(path);
  return FILE_SYSTEM_NAMES.get(type) ?? `file system 0x${type.toString(16)}`;
}

/** Describes the file system of the data, and how long an `fdatasync` takes on it. */
export function describeDisk(directory: string): string {
  const name = fileSystemOf(directory);
  const warning = IN_MEMORY_FILE_SYSTEMS.has(name)
    ? ' ! this is in memory, where fsync costs nothing; choose another --directory'
    : '';
  const temporary = fileSystemOf(tmpdir());
  const tmpNote = IN_MEMORY_FILE_SYSTEMS.has(temporary)
    ? ` (${tmpdir()} is ${temporary}, in memory, and not used)`
    : '';
  return `data on ${name}, where an fdatasync takes ${medianSyncMs(directory).toFixed(2)} ms${tmpNote}${warning}`;
}

/** The median time of an `fdatasync` after a small write, in milliseconds. */
function medianSyncMs(directory: string): number {
  const path = join(directory, 'sync');
  const fd = openSync(path, 'w');
  try {
    const bytes = Buffer.alloc(200);
    const times = Array.from({ length: SYNC_SAMPLES }, () => {
      writeSync(fd, bytes);
      const startedAt = performance.now();
      fdatasyncSync(fd);
      return performance.now() - startedAt;
    });
    return spread(times).median;
  } finally {
    closeSync(fd);
    rmSync(path);
  }
}
