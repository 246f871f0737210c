import { type ChildProcess, fork, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { ETCD_LOAD } from './etcd.ts';
import type { Answer, Order, Seen, Task, Way } from './requests.ts';

/** The load generators. Each kind of client has its own process, so that they do not share garbage and compiled code. */
export class Generators {
  readonly #processes = new Map<Way, ChildProcess>();

  async run(task: Task): Promise<Seen> {
    const answer = await this.#ask(task.way, { run: task });
    if (answer === undefined) throw new Error('the load generator returned no measurement');
    return answer;
  }

  async prepare(task: Task): Promise<void> {
    await this.#ask(task.way, { prepare: task });
  }

  async stop(): Promise<void> {
    for (const child of this.#processes.values()) {
      if (child.exitCode !== null || child.signalCode !== null) continue;
      const gone = once(child, 'exit');
      if (child.connected) child.disconnect();
      else child.stdin?.end();
      await gone;
    }
  }

  /** Sends an order, and resolves with the answer. Rejects if the process ends. */
  #ask(way: Way, order: Order): Promise<Seen | undefined> {
    const child = this.#process(way);
    return new Promise((resolve, reject) => {
      const ended = (code: number | null) => reject(new Error(`the load generator ended with ${code}`));
      child.once('exit', ended);
      child.once('message', (answer: Answer) => {
        child.off('exit', ended);
        if ('error' in answer) reject(new Error(answer.error));
        else resolve(answer.seen);
      });
      if (child.connected) child.send(order);
      else child.stdin?.write(`${JSON.stringify(order)}\n`);
    });
  }

  #process(way: Way): ChildProcess {
    const known = this.#processes.get(way);
    if (known !== undefined) return known;
    const child = way === 'etcd-go' ? startGo() : fork(fileURLToPath(new URL('load.js', import.meta.url)));
    this.#processes.set(way, child);
    return child;
  }
}

/** Starts the load generator that is written in Go. Its orders and answers are lines of JSON. */
function startGo(): ChildProcess {
  const child = spawn(ETCD_LOAD, { stdio: ['pipe', 'pipe', 'inherit'] });
  createInterface(child.stdout).on('line', line => child.emit('message', JSON.parse(line)));
  return child;
}
