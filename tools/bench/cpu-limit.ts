import { existsSync, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const CGROUP_ROOT = '/sys/fs/cgroup';
/** The period that Kubernetes and Docker use. */
const PERIOD_US = 100_000;

export interface CgroupLocation {
  readonly version: 1 | 2;
  /** The cgroup of this process. */
  readonly own: string;
  /** The nearest cgroup whose children can have a CPU limit. */
  readonly parent: string;
}

/** `memberships` is the text of /proc/self/cgroup. */
export function locateCgroups(memberships: string, root = CGROUP_ROOT): CgroupLocation {
  const v1Path = /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m.exec(memberships)?.[1];
  if (v1Path !== undefined) {
    // In a container, the process's own cgroup is mounted as the root.
    const own = existsSync(join(root, 'cpu', v1Path)) ? join(root, 'cpu', v1Path) : join(root, 'cpu');
    return { version: 1, own, parent: own };
  }
  // In version 2, a cgroup that has processes cannot pass a controller on, so this is usually an ancestor.
  const own = join(root, /^0::(.*)$/m.exec(memberships)?.[1] ?? '');
  for (let parent = own; parent.startsWith(root); parent = dirname(parent)) {
    const controllers = readFileSync(join(parent, 'cgroup.subtree_control'), 'utf8').split(/\s/);
    if (controllers.includes('cpu')) return { version: 2, own, parent };
  }
  throw new Error('no cgroup of this process has the cpu controller enabled');
}

/**
 * A new cgroup that holds its processes to a share of one core, as the CPU limit of a container does. It is removed when
 * this process exits.
 */
export class CpuLimit {
  readonly #origin: string;
  readonly #directory: string;

  /** Throws if this system has no cgroups, or this user may not create one. */
  constructor(cores: number) {
    const { version, own, parent } = locateCgroups(readFileSync('/proc/self/cgroup', 'utf8'));
    this.#origin = own;
    this.#directory = mkdtempSync(join(parent, 'raftline-bench-'));
    process.once('exit', () => this.#remove());
    const quotaUs = Math.round(cores * PERIOD_US);
    if (version === 2) this.#write('cpu.max', `${quotaUs} ${PERIOD_US}`);
    else {
      this.#write('cpu.cfs_period_us', `${PERIOD_US}`);
      this.#write('cpu.cfs_quota_us', `${quotaUs}`);
    }
  }

  add(pid: number): void {
    this.#write('cgroup.procs', `${pid}`);
  }

  #write(file: string, text: string): void {
    writeFileSync(join(this.#directory, file), text);
  }

  /** Only an empty cgroup can be removed, so its processes first return to where they came from. */
  #remove(): void {
    for (const pid of readFileSync(join(this.#directory, 'cgroup.procs'), 'utf8').match(/\d+/g) ?? []) {
      try {
        writeFileSync(join(this.#origin, 'cgroup.procs'), pid);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
      }
    }
    rmdirSync(this.#directory);
  }
}
