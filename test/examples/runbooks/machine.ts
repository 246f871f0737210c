import { AsyncResource } from 'node:async_hooks';
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { manageMembership, serve } from '../../../cli/commands/nodes/serve.ts';
import { readClusterBootstrap, readOptions, readStage } from '../../../cli/commands/nodes/serve-options.ts';
import { withSettings } from '../../../cli/commands/nodes/settings.ts';
import { parseInvocation } from '../../../cli/program/arguments.ts';
import { splitWords, withoutComment } from '../../../cli/program/split-words.ts';
import type { NodeOptions, RunningNode } from '../../../server/node/options.ts';
import type { Stage } from '../../../server/stages/stages.ts';
import type { SimHost } from '../../../sim/system/host.ts';
import { startHostedNode } from '../../../sim/system/node.ts';
import type { HostOptions, Simulation } from '../../../sim/system/simulation.ts';
import { isLoopback, isWildcardHost } from '../../../src/wire/address.ts';
import { PinnedLeader } from '../../shared/pinned-leader.ts';
import { InProcessProgram, type RunResult } from '../../shared/program.ts';
import { isSimulated, simulation } from '../../shared/simulated.ts';
import { VirtualProcess } from '../../shared/virtual-process.ts';
import { DATA } from './runbook.ts';

/** Starts a simulated node of some version of raftline. */
export type Version = (simulation: Simulation, stage: Stage, options: NodeOptions) => Promise<RunningNode>;

export interface Site {
  /** On real time: the loopback address that stands for an address in a guide. */
  realAddress(address: string): string;
  hasLeader(): boolean;
}

/**
 * A machine of the guides, with its own address, system directories and environment. Its shell runs `raftline` in this
 * process, and hands other programs to `sh`.
 */
export class Machine {
  readonly ip: string;
  env: Record<string, string> = {};
  /** The command that starts its node. */
  serveCommand = '';
  version: Version = startHostedNode;
  node: RunningNode | undefined;
  readonly #root: string;
  readonly #site: Site;
  #stop: (() => Promise<void>) | undefined;
  #oldDirectories = 0;

  constructor(ip: string, root: string, site: Site) {
    this.ip = ip;
    this.#root = root;
    this.#site = site;
    for (const directory of ['/etc/raftline', '/var/lib', '/run/secrets'])
      mkdirSync(this.path(directory), { recursive: true });
  }

  get address(): string {
    return `${this.ip}:7001`;
  }

  /** The real path of one of its files. A relative path is in the working directory, which all machines share. */
  path(path: string): string {
    return path.startsWith('/') ? this.#root + path : path;
  }

  /** Moves the paths of a command or a file to this machine, and on real time its addresses to free loopback ports. */
  #localise(text: string): string {
    const moved = text.replace(/(?<![\w/.])\/(?:etc|var|run|data)\b/g, path => this.path(path));
    if (isSimulated()) return moved;
    return moved
      .replaceAll('127.0.0.1:7080', '127.0.0.1:0')
      .replaceAll('0.0.0.0:7001', this.address)
      .replace(/10\.0\.0\.\d:7001/g, address => this.#site.realAddress(address));
  }

  get #processEnv(): Record<string, string> {
    const env = { ...(!isSimulated() && { RAFTLINE_ADDRESS: this.address }), ...this.env };
    return Object.fromEntries(Object.entries(env).map(([name, value]) => [name, this.#localise(value)]));
  }

  read(path: string): string {
    return readFileSync(this.path(path), 'utf8');
  }

  write(path: string, text: string): void {
    writeFileSync(this.path(path), this.#localise(text), { mode: 0o600 });
  }

  /** A simulated process on this machine. The simulated network has one loopback interface, so it uses its own address. */
  createHost(options: HostOptions = {}): SimHost {
    const host = simulation().createHost(this.ip, { ...options, ip: this.ip });
    const ownHost = (name = '') => (isLoopback(name) || isWildcardHost(name) ? this.ip : name);
    const { connect, createServer } = host.network;
    const network: Partial<SimHost['network']> = {
      connect: (target, onConnect) => connect({ ...target, host: ownHost(target.host) }, onConnect),
      createServer: (...args) => {
        const server = createServer(...args);
        const listen = server.listen.bind(server) as (...args: unknown[]) => unknown;
        return Object.assign(server, {
          listen: (port: number, name: string, ...rest: unknown[]) => listen(port, ownHost(name), ...rest),
        });
      },
    };
    Object.assign(host.network, network);
    return host;
  }

  /** Runs a line that must succeed, and returns its output. */
  async run(line: string, input = ''): Promise<string> {
    const { status, out, err } = await this.attempt(line, input);
    expect(status, `${line}\n${out}${err}`).to.equal(0);
    return out;
  }

  /** Runs the commands of a line until one fails. It knows `;`, `&&`, `|`, `<`, `cd`, `export` and `unset`. */
  async attempt(line: string, input = ''): Promise<RunResult> {
    const directory = process.cwd();
    let result: RunResult = { status: 0, out: '', err: '' };
    try {
      for (const pipeline of withoutComment(line)
        .trim()
        .split(/; | && /)) {
        result = { ...result, out: input };
        for (const command of pipeline.split(' | ')) {
          result = await this.#execute(command, result.out);
          if (result.status !== 0) return result;
        }
      }
      return result;
    } finally {
      process.chdir(directory);
    }
  }

  async #execute(command: string, input: string): Promise<RunResult> {
    const [, variable, value = ''] = /^(?:export )?([A-Z_]+)=(\S+)$/.exec(command) ?? [];
    const [words = '', inputFile] = this.#localise(command).split(' < ');
    if (variable !== undefined) this.env[variable] = value;
    else if (command.startsWith('unset '))
      for (const name of words.split(' ').slice(1)) delete this.env[name];
    else if (command.startsWith('cd ')) process.chdir(words.slice('cd '.length));
    else if (command.startsWith('raftline ')) {
      const program = new InProcessProgram(
        splitWords(words).slice(1),
        this.#processEnv,
        isSimulated() ? this.createHost() : undefined,
      );
      return program.finish(inputFile === undefined ? input : readFileSync(inputFile));
      // The tests have no user raftline.
    } else if (!command.startsWith('chown ')) return runInShell(this.#localise(command), input);
    return { status: 0, out: '', err: '' };
  }

  /** Starts the node as `raftline serve` does, by default with the command of its last start. */
  async start(command = this.serveCommand): Promise<void> {
    this.serveCommand = command;
    const args = splitWords(this.#localise(command)).slice(2);
    const invocation = withSettings(serve, parseInvocation(serve, args), this.#processEnv);
    const stage = readStage(invocation);
    const options = readOptions(invocation, stage);
    const bootstrap = await readClusterBootstrap(invocation, stage, options);
    const pin = new PinnedLeader(() => this.#site.hasLeader());
    const hosts = { createHost: (_name: string, hostOptions: HostOptions) => this.createHost(hostOptions) };
    const node = isSimulated()
      ? await this.version(hosts as Simulation, stage, options)
      : await (await stage.load()).start({ ...options, timing: pin.timing, platform: pin.platform });
    const stopping = new AbortController();
    const { signal } = stopping;
    const main = async () => {
      // A rejoin belongs to this process, and not to the command that happened to be running when the node was released.
      const onMemberState: typeof node.onMemberState = listener =>
        node.onMemberState?.(AsyncResource.bind(listener));
      await manageMembership(
        { ...node, onMemberState },
        { stage, options, bootstrap, log: { announce() {} }, signal },
      ).catch(error => {
        if (!signal.aborted) throw error;
      });
      // Like `serve`, the process lasts as long as its node.
      if (!signal.aborted) await new Promise(resolve => signal.addEventListener('abort', resolve));
      return 0;
    };
    const { exit } = new VirtualProcess(
      main,
      this.#processEnv,
      isSimulated() ? this.createHost() : undefined,
    );
    this.node = node;
    this.#stop = async () => {
      stopping.abort();
      pin.release();
      await Promise.all([exit, node.close()]);
    };
  }

  /** Like SIGTERM. */
  async stop(): Promise<void> {
    const stop = this.#stop;
    this.#stop = undefined;
    await stop?.();
    this.node = undefined;
  }

  /** Stops the node and moves its data directory away. Returns the new path of the directory. */
  async wipe(data = DATA): Promise<string> {
    await this.stop();
    this.#oldDirectories += 1;
    const kept = `${data}.${this.#oldDirectories}`;
    renameSync(this.path(data), this.path(kept));
    return kept;
  }
}

function runInShell(command: string, input: string): Promise<RunResult> {
  return new Promise(resolve => {
    const child = execFile('sh', ['-c', command], (_error, out, err) =>
      resolve({ status: child.exitCode, out, err }),
    );
    // A program that needs no input may exit before it reads any.
    child.stdin?.on('error', () => {}).end(input);
  });
}
