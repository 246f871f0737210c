import { type ChildProcess, fork, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { ETCD_LOAD_PROGRAM } from './etcd.ts';
import type {
  ClientKind,
  FleetResult,
  FleetTask,
  GeneratorCommand,
  GeneratorReply,
  LoadResult,
  Task,
} from './requests.ts';
import { GO_CLIENT_KINDS } from './requests.ts';

/** The load generators. Each kind of client has its own process, so that they share no heap and no JIT state. */
export class LoadGenerators {
  readonly #processes = new Map<ClientKind, ChildProcess>();

  run(task: Task): Promise<LoadResult> {
    return this.#send(task.clientKind, { run: task });
  }

  runFleetStep(task: FleetTask): Promise<FleetResult> {
    return this.#send(task.protocol === 'library' ? 'raftline' : 'etcd-go', { fleet: task });
  }

  async prepare(task: Task): Promise<void> {
    await this.#send(task.clientKind, { prepare: task });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#processes.values()) {
      if (child.exitCode !== null || child.signalCode !== null) continue;
      const exited = once(child, 'exit');
      if (child.connected) child.disconnect();
      else child.stdin?.end();
      await exited;
    }
  }

  /** Sends a command, and resolves with the reply. Rejects if the process exits. */
  #send<Result>(clientKind: ClientKind, command: GeneratorCommand): Promise<Result> {
    const child = this.#processFor(clientKind);
    return new Promise((resolve, reject) => {
      const onExit = (code: number | null) => reject(new Error(`the load generator exited with ${code}`));
      child.once('exit', onExit);
      child.once('message', (reply: GeneratorReply) => {
        child.off('exit', onExit);
        if ('error' in reply) reject(new Error(reply.error));
        else resolve(reply.seen as Result);
      });
      if (child.connected) child.send(command);
      else child.stdin?.write(`${JSON.stringify(command)}\n`);
    });
  }

  #processFor(clientKind: ClientKind): ChildProcess {
    const existing = this.#processes.get(clientKind);
    if (existing !== undefined) return existing;
    const child = GO_CLIENT_KINDS.some(kind => kind === clientKind)
      ? startGo()
      : fork(join(import.meta.dirname, 'load.ts'));
    this.#processes.set(clientKind, child);
    return child;
  }
}

/** Starts the Go load generator, which speaks JSON lines. */
function startGo(): ChildProcess {
  const child = spawn(ETCD_LOAD_PROGRAM, { stdio: ['pipe', 'pipe', 'inherit'] });
  createInterface(child.stdout).on('line', line => child.emit('message', JSON.parse(line)));
  return child;
}
