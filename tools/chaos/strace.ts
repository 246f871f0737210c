import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { TraceEvent } from './disk-faults.ts';
import { succeeds } from './programs.ts';

const SYSCALL_FILTER = 'trace=write,writev,pwrite64,pwritev,sendto,sendmsg,fdatasync,fsync';

export function canTrace(): Promise<boolean> {
  return succeeds('strace', ['-f', '-e', 'trace=none', 'true']);
}

/** Records the system calls of a process with strace. */
export class Strace {
  readonly #child: ChildProcess;
  readonly #path: string;

  private constructor(child: ChildProcess, path: string) {
    this.#child = child;
    this.#path = path;
  }

  static async attach(pid: number, path: string): Promise<Strace> {
    const format = ['-f', '-yy', '-ttt', '-T', '-s', '1000000'];
    const args = [...format, '-e', SYSCALL_FILTER, '-o', path, '-p', String(pid)];
    const child = spawn('strace', args, { stdio: ['ignore', 'ignore', 'pipe'] });
    const firstOutput = await Promise.race([once(child.stderr, 'data'), once(child, 'close')]);
    if (!/attached/.test(String(firstOutput[0]))) throw new Error(`strace: ${firstOutput[0]}`);
    return new Strace(child, path);
  }

  async detach(): Promise<TraceEvent[]> {
    if (this.#child.exitCode === null && this.#child.signalCode === null) {
      this.#child.kill('SIGINT');
      await once(this.#child, 'close');
    }
    return readStrace(readFileSync(this.#path, 'utf8'));
  }
}

/** Parses the output of strace into events for an audit, in order. */
export function readStrace(text: string): TraceEvent[] {
  const events: TraceEvent[] = [];
  /** The pending sync of each thread. */
  const syncs = new Map<string, number>();
  let syncCount = 0;
  for (const line of text.split('\n')) {
    const [, thread = '', time, rest = ''] = /^(\d+) +([\d.]+) (.*)$/s.exec(line) ?? [];
    const timeMs = Number(time) * 1_000;
    const [, name, path = '', args = ''] = /^(\w+)\(\d+<([^>]*(?:->[^>]*)?)>(.*)$/s.exec(rest) ?? [];
    if (name === 'fdatasync' || name === 'fsync') {
      syncCount += 1;
      events.push({ kind: 'sync', path, call: syncCount, at: timeMs });
      syncs.set(thread, syncCount);
    } else if (name !== undefined) {
      const bytes = [...args.matchAll(/"((?:[^"\\]|\\.)*)"/gs)].map(([, quoted = '']) =>
        decodeCString(quoted),
      );
      const content = bytes.join('');
      if (path.startsWith('TCP')) events.push({ kind: 'send', text: content, at: timeMs });
      else if (name.startsWith('pwrite')) events.push({ kind: 'write', path, text: content, at: timeMs });
    }
    const call = syncs.get(thread);
    const [, durationSeconds] =
      /(?:^f(?:data)?sync\(|^<\.\.\. f(?:data)?sync).* = 0 <([\d.]+)>$/s.exec(rest) ?? [];
    if (call === undefined || durationSeconds === undefined) continue;
    // A line carries the call's start time, except for a `<... resumed>` line, which carries its end time.
    events.push({
      kind: 'synced',
      call,
      at: rest.startsWith('<') ? timeMs : timeMs + Number(durationSeconds) * 1_000,
    });
    syncs.delete(thread);
  }
  return events;
}

function decodeCString(text: string): string {
  const escapes: Readonly<Record<string, string>> = { n: '\n', t: '\t', r: '\r', v: '\v', f: '\f' };
  return text.replace(/\\([0-7]{1,3}|.)/gs, (_, code: string) =>
    /\d/.test(code) ? String.fromCharCode(Number.parseInt(code, 8)) : (escapes[code] ?? code),
  );
}
