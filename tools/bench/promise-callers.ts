import { readFileSync } from 'node:fs';
import { Etcd3 } from 'etcd3';
import { connect } from '../../client/client.ts';
import type { Histogram } from './histogram.ts';
import { AUTHORITY, type Callers, keysOf, type Task, textOf, type Way } from './requests.ts';

/** The same interface for all clients. */
interface PromiseClient {
  /** Reads the value of a key. The read is linearizable. */
  get(key: string): Promise<string | null>;
  set(key: string, value: string): Promise<unknown>;
}

/** One client for each server, kept until this process ends, as in a real program. */
const clients = new Map<string, PromiseClient>();

function clientOf({ way, address }: Pick<Task, 'way' | 'address'>): PromiseClient {
  const name = `${way} ${address}`;
  const known = clients.get(name);
  if (known !== undefined) return known;
  const client = way === 'etcd3' ? etcd3(address) : raftline(way, address);
  clients.set(name, client);
  return client;
}

function raftline(way: Way, address: string): PromiseClient {
  const authority = address.startsWith('raftlines:') ? process.env[AUTHORITY] : undefined;
  const client = connect(way === 'grpc' ? `grpc://${address}` : address, {
    session: way !== 'unnumbered',
    ...(authority !== undefined && { tls: { ca: readFileSync(authority) } }),
  });
  return {
    get: async key => (await client.get(key)).value,
    set: (key, value) => client.set(key, value),
  };
}

function etcd3(address: string): PromiseClient {
  const client = new Etcd3({ hosts: `http://${address}` });
  return {
    get: key => client.get(key).string(),
    set: (key, value) => client.put(key).value(value).exec(),
  };
}

/** How many keys are written at the same time before a measurement. All large values at once would exceed the time limit. */
const WRITERS = 64;

/** Writes every key once, for the reads that follow. */
export async function writeAll({ way, address, size }: Task): Promise<void> {
  const client = clientOf({ way: way === 'lines' ? 'raftline' : way, address });
  const keys = keysOf(size).values();
  const writer = async () => {
    for (const key of keys) await client.set(key, textOf(size));
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

/** Opens callers that share one client. Each waits for its reply before it sends the next request. */
export async function openPromises(task: Task, answered: Histogram): Promise<Callers> {
  const client = clientOf(task);
  const key = keysOf(task.size)[0] ?? '';
  if (task.op === 'get' && (await client.get(key)) !== textOf(task.size)) {
    throw new Error(`${task.way} read another value from ${key} than it wrote`);
  }
  return new PromiseCallers(client, task, answered);
}

class PromiseCallers implements Callers {
  readonly #call: (key: string) => Promise<unknown>;
  readonly #keys: readonly string[];
  readonly #callers: number;
  readonly #answered: Histogram;
  #next = 0;
  #isStopped = false;
  readonly #underWay = new Set<Promise<void>>();
  #error: unknown;

  constructor(client: PromiseClient, { op, size, callers, depth }: Task, answered: Histogram) {
    const value = textOf(size);
    this.#call = op === 'get' ? key => client.get(key) : key => client.set(key, value);
    this.#keys = keysOf(size);
    this.#callers = callers * depth;
    this.#answered = answered;
  }

  begin(): void {
    for (let caller = 0; caller < this.#callers; caller += 1) this.#keep(this.#loop());
  }

  send(count: number, due: number): void {
    for (let left = count; left > 0; left -= 1) this.#keep(this.#ask(due));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#underWay);
    if (this.#error !== undefined) throw this.#error;
  }

  async #loop(): Promise<void> {
    while (!this.#isStopped) await this.#ask(performance.now());
  }

  async #ask(due: number): Promise<void> {
    const key = this.#keys[this.#next] ?? '';
    this.#next = (this.#next + 1) % this.#keys.length;
    await this.#call(key);
    this.#answered.add(performance.now() - due, 1);
  }

  #keep(work: Promise<void>): void {
    const kept: Promise<void> = work.then(
      () => void this.#underWay.delete(kept),
      error => {
        this.#error ??= error;
        this.#isStopped = true;
        this.#underWay.delete(kept);
      },
    );
    this.#underWay.add(kept);
  }
}
