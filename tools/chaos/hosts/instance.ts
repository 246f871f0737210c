import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, closeSync, mkdirSync, openSync, rmSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { readOptionalFile } from '../../../cli/program/optional-file.ts';
import { type LogKind, LogReader } from '../../shared/log-reader.ts';
import type { Host } from './host.ts';

const SERVER_TIMEOUT_MS = 10_000;
const STOP_TIMEOUT_MS = 60_000;

export interface Launch {
  readonly argv: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  /** Set if its standard output is for `reported`. Otherwise that goes to the log. */
  readonly reports?: true;
}

/** What programs/server.ts answers. */
export interface ServerReply {
  readonly version?: string;
  readonly lockKey?: string;
}

/** One running copy of an application. It shares no id, lock or file with another. */
export class Instance {
  readonly id: string;
  readonly log: string;
  readonly cacheFile: string;
  readonly outputFile: string;
  /** Set once its log is a pipe, a socket or a terminal. The reader copies it to the file. */
  logReader: LogReader | undefined;
  readonly #host: Host;
  readonly #launch: (instance: Instance) => Launch;
  #child: ChildProcess | undefined;

  constructor(id: string, host: Host, launch: (instance: Instance) => Launch) {
    this.id = id;
    this.log = host.pathOn('log', id);
    this.cacheFile = host.pathOn('cache', id);
    this.outputFile = join(host.outputDirectory, id);
    this.#host = host;
    this.#launch = launch;
    mkdirSync(this.file(''));
  }

  /** A file through which the check observes this instance. Its disk is never full. */
  file(name: string): string {
    return join(this.#host.directory, this.id, name);
  }

  lines(name: string): string[] {
    return readOptionalFile(this.file(name)).split('\n').slice(0, -1);
  }

  get pid(): number | undefined {
    return this.exit === undefined ? this.#child?.pid : undefined;
  }

  /** Its exit status, or the signal that ended it. Undefined while it runs. */
  get exit(): number | string | undefined {
    return this.#child?.exitCode ?? this.#child?.signalCode ?? undefined;
  }

  start(): void {
    rmSync(this.file('starts'), { force: true });
    const { argv, env, reports } = this.#launch(this);
    const [command = '', ...args] = argv;
    const files = [openSync(reports ? this.file('reports') : this.log, 'a'), openSync(this.log, 'a')];
    this.#child = spawn(command, args, {
      env: { ...this.#host.env, ...env },
      stdio: ['ignore', ...files.map(fd => this.logReader?.fd ?? fd)],
    });
    for (const fd of files) closeSync(fd);
  }

  /** Stops it as systemd would, and starts it again with the same id and files, and optionally another kind of log. */
  async restart(logKind?: LogKind): Promise<void> {
    if (this.#child === undefined || this.exit !== undefined) return;
    this.#child.kill('SIGTERM');
    await once(this.#child, 'exit', { signal: AbortSignal.timeout(STOP_TIMEOUT_MS) });
    if (logKind !== undefined) {
      await this.logReader?.close();
      const path = this.file(`log.${logKind}`);
      this.logReader = await LogReader.open(logKind, path, text => appendFileSync(this.log, text));
    }
    this.start();
  }

  /** After SIGKILL, the watchdog of a wrapper stops its server. */
  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  /** The last value that its program has printed after this name. */
  reported(name: string): string | undefined {
    const line = this.lines('reports').findLast(line => line.startsWith(`${name} `));
    return line?.slice(name.length + 1);
  }

  /** Undefined if its server does not answer. */
  async askServer(path = '/'): Promise<ServerReply | undefined> {
    const signal = AbortSignal.timeout(SERVER_TIMEOUT_MS);
    try {
      const [response] = await once(
        get({ socketPath: this.file('socket'), path, agent: false, signal }),
        'response',
      );
      return (await json(response as IncomingMessage)) as ServerReply;
    } catch {
      return undefined;
    }
  }
}
