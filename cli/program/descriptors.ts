/*
 * The file descriptors above 2 that this process has inherited, such as systemd's sockets or a shell's `3< file`. A child
 * command gets them under the same numbers.
 *
 * Node.js sets close-on-exec on the low ones when it starts, so that flag does not tell them from its own. They are
 * recognised in /proc instead, before the program opens anything. Other systems pass on none of them.
 */
import { constants, existsSync, openSync, readdirSync, readlinkSync } from 'node:fs';
import { readOptionalFile } from './optional-file.ts';

/** What libuv opens for an event loop, besides pipes. */
const EVENT_LOOP_TARGET = /^anon_inode:\[(?:eventpoll|eventfd|io_uring)\]$/;
/** Linux's value, which Node.js does not export. */
const O_CLOEXEC = 0o2000000;

interface Descriptor {
  readonly fd: number;
  /** A path, or a type and an inode such as `pipe:[123]`. */
  readonly target: string;
}

let inherited: readonly number[] = [];
/** The inherited descriptors without close-on-exec. A child gets them unless its `stdio` has something in their place. */
let leaking: readonly number[] = [];
let nullDevice: number | undefined;

/** Must be called before the program opens a file or uses a standard stream. */
export function recordInheritedDescriptors(): void {
  // In a clone, bin/launcher.cjs may have run a build in this process. It has noted what was open before that.
  const { descriptorsAtLaunch } = globalThis as { descriptorsAtLaunch?: readonly number[] };
  const open = openDescriptors().filter(({ fd }) => descriptorsAtLaunch?.includes(fd) ?? true);
  // libuv holds both ends of its pipes. So does a job of make, but then its parent has that pipe too. A parent such as
  // a server may have thousands of descriptors, so only the same numbers are compared.
  const parentTargets = new Set(open.map(({ fd }) => targetOf(process.ppid, fd)));
  const isOwnPipe = (pipe: string) => {
    const ends = open
      .filter(({ target }) => target === pipe)
      .map(({ fd }) => flagsOf(fd) & constants.O_WRONLY);
    return new Set(ends).size === 2 && !parentTargets.has(pipe);
  };
  const ipcChannel = (process.channel as { fd?: number } | undefined)?.fd;
  const isOwn = ({ fd, target }: Descriptor) =>
    fd === ipcChannel || EVENT_LOOP_TARGET.test(target) || (target.startsWith('pipe:') && isOwnPipe(target));
  const numbers = open.flatMap(each => (each.fd > 2 && !isOwn(each) ? each.fd : []));
  // A descriptor without close-on-exec need not be listed for the child, and its number may be huge.
  inherited = numbers.filter(fd => flagsOf(fd) & O_CLOEXEC);
  leaking = numbers.filter(fd => !inherited.includes(fd));
}

/** The items of the `stdio` option of `spawn` that follow the three standard streams. */
export function inheritedStdio(): (number | 'ignore')[] {
  return stdioOf(new Map(inherited.map(fd => [fd, fd])));
}

/**
 * The same for a hook, which gets no descriptor that holds a lock. A daemon that the hook starts would keep that lock,
 * and no later run could take it.
 */
export function hookStdio(): (number | 'ignore')[] {
  const sources = new Map(inherited.filter(fd => !holdsLock(fd)).map(fd => [fd, fd]));
  for (const fd of leaking.filter(holdsLock)) {
    nullDevice ??= openSync('/dev/null', 'r+');
    sources.set(fd, nullDevice);
  }
  return stdioOf(sources);
}

/** `sources` maps the descriptors of the child to those of this process. */
function stdioOf(sources: ReadonlyMap<number, number>): (number | 'ignore')[] {
  const length = Math.max(2, ...sources.keys()) + 1;
  return Array.from({ length }, (_, fd) => sources.get(fd) ?? 'ignore').slice(3);
}

function holdsLock(fd: number): boolean {
  return /^lock:/m.test(readOptionalFile(`/proc/self/fdinfo/${fd}`));
}

/** Whether systemd has passed sockets to this process (see sd_listen_fds(3)). */
export function isSocketActivated(): boolean {
  return process.env.LISTEN_PID === String(process.pid);
}

/**
 * A command accepts those sockets only if `LISTEN_PID` is its own process id, which is not known before the fork. So a
 * shell sets it, and replaces itself with the command. The optional `LISTEN_PIDFDID` also identifies this process.
 */
export function withOwnListenPid(argv: readonly string[]): string[] {
  return ['/bin/sh', '-c', 'LISTEN_PID=$$; unset LISTEN_PIDFDID; exec "$@"', 'sh', ...argv];
}

function openDescriptors(): Descriptor[] {
  const numbers = existsSync('/proc/self/fd') ? readdirSync('/proc/self/fd').map(Number) : [];
  // The list includes the descriptor through which it was read, which is closed by now.
  return numbers.map(fd => ({ fd, target: targetOf('self', fd) })).filter(({ target }) => target !== '');
}

/** Empty if the descriptor is closed, or the process belongs to another user. */
function targetOf(pid: number | 'self', fd: number): string {
  try {
    return readlinkSync(`/proc/${pid}/fd/${fd}`);
  } catch {
    return '';
  }
}

function flagsOf(fd: number): number {
  const [, octal = '0'] = /^flags:\s*(\d+)/m.exec(readOptionalFile(`/proc/self/fdinfo/${fd}`)) ?? [];
  return Number.parseInt(octal, 8);
}
