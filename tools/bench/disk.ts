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
import { fileURLToPath } from 'node:url';
import { spread } from './measure.ts';

/** Names of file systems, by the number that statfs(2) gives them. */
const NAMES: ReadonlyMap<number, string> = new Map([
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
/** File systems in memory. An fsync costs nothing there, so a measurement would prove nothing. */
const IN_MEMORY: ReadonlySet<string> = new Set(['tmpfs', 'ramfs']);
const SYNCS = 50;

/** Creates a directory for the data, beside the build by default: the system's temporary folder may be in memory. */
export function makeDirectory(parent: string | undefined): string {
  const above = parent ?? fileURLToPath(new URL('../../../.raftline', import.meta.url));
  mkdirSync(above, { recursive: true });
  return mkdtempSync(join(above, 'bench-'));
}

function fileSystemOf(path: string): string {
  const { type } = statfsSync(path);
  return NAMES.get(type) ?? `file system 0x${type.toString(16)}`;
}

/** Describes the file system of the data, and how long an `fdatasync` takes on it. */
export function describeDisk(directory: string): string {
  const name = fileSystemOf(directory);
  const warning = IN_MEMORY.has(name)
    ? ' ! this is in memory, where fsync costs nothing; choose another --directory'
    : '';
  const temporary = fileSystemOf(tmpdir());
  const words = IN_MEMORY.has(temporary) ? ` (${tmpdir()} is ${temporary}, in memory, and not used)` : '';
  return `data on ${name}, where an fdatasync takes ${syncTime(directory).toFixed(2)} ms${words}${warning}`;
}

/** The median time of an `fdatasync` after a small write, in milliseconds. */
function syncTime(directory: string): number {
  const path = join(directory, 'sync');
  const fd = openSync(path, 'w');
  try {
    const bytes = Buffer.alloc(200);
    const times = Array.from({ length: SYNCS }, () => {
      writeSync(fd, bytes);
      const began = performance.now();
      fdatasyncSync(fd);
      return performance.now() - began;
    });
    return spread(times).median;
  } finally {
    closeSync(fd);
    rmSync(path);
  }
}
