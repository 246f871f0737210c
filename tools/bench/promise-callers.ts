import { readFileSync } from 'node:fs';
import { Etcd3 } from 'etcd3';
import { connect } from '../../client/client.ts';
import type { Histogram } from './histogram.ts';
import { CA_PATH_ENV, type Callers, type ClientKind, keysOf, type Task, valueOfSize } from './requests.ts';

interface PromiseClient {
  /** Reads the value of a key. The read is linearizable. */
  get(key: string): Promise<string | null>;
  set(key: string, value: string): Promise<unknown>;
}

/** One client for each server, kept until this process exits, as in a real program. */
const clients = new Map<string, PromiseClient>();

function clientOf({ clientKind, address }: Pick<Task, 'clientKind' | 'address'>): PromiseClient {
  const name = `${clientKind} ${address}`;
  const cached = clients.get(name);
  if (cached !== undefined) return cached;
  const client = clientKind === 'etcd3' ? connectEtcd3(address) : connectRaftline(clientKind, address);
  clients.set(name, client);
  return client;
}

function connectRaftline(clientKind: ClientKind, address: string): PromiseClient {
  const caPath = address.startsWith('raftlines:') ? process.env[CA_PATH_ENV] : undefined;
  const client = connect(clientKind === 'grpc' ? `grpc://${address}` : address, {
    session: clientKind !== 'sessionless',
    ...(caPath !== undefined && { tls: { ca: readFileSync(caPath) } }),
  });
  return {
    get: async key => (await client.get(key)).value,
    set: (key, value) => client.set(key, value),
  };
}

function connectEtcd3(address: string): PromiseClient {
  const client = new Etcd3({ hosts: `http://${address}` });
  return {
    get: key => client.get(key).string(),
    set: (key, value) => client.put(key).value(value).exec(),
  };
}

/** The concurrent writes that fill the store before a measurement. Writing all large values at once would time out. */
const WRITER_COUNT = 64;

/** Writes every key once, for the reads that follow. */
export async function writeAll({ clientKind, address, size }: Task): Promise<void> {
  const client = clientOf({ clientKind: clientKind === 'lines' ? 'raftline' : clientKind, address });
  const keys = keysOf(size).values();
  const writer = async () => {
    for (const key of keys) await client.set(key, valueOfSize(size));
  };
  await Promise.all(Array.from({ length: WRITER_COUNT }, writer));
}

/** Opens callers that share one client. Each waits for its reply before it sends the next request. */
export async function openPromiseCallers(task: Task, latencies: Histogram): Promise<Callers> {
  const client = clientOf(task);
  const keys = keysOf(task.size);
  const value = valueOfSize(task.size);
  if (task.op === 'get' && (await client.get(keys[0] ?? '')) !== value)
    throw new Error(`${task.clientKind} did not read back the value that it wrote to ${keys[0]}`);
  const inFlight = new Set<Promise<void>>();
  let next = 0;
  let isStopped = false;
  let firstError: unknown;
  const request = async (due: number) => {
    const key = keys[next] ?? '';
    next = (next + 1) % keys.length;
    await (task.op === 'get' ? client.get(key) : client.set(key, value));
    latencies.add(performance.now() - due, 1);
  };
  const loop = async () => {
    while (!isStopped) await request(performance.now());
  };
  const track = (work: Promise<void>) => {
    const tracked: Promise<void> = work.then(
      () => void inFlight.delete(tracked),
      error => {
        firstError ??= error;
        isStopped = true;
      },
    );
    inFlight.add(tracked);
  };
  return {
    start() {
      for (let caller = 0; caller < task.callers * task.depth; caller += 1) track(loop());
    },
    send(count, due) {
      for (let remaining = count; remaining > 0; remaining -= 1) track(request(due));
    },
    async stop() {
      isStopped = true;
      await Promise.all(inFlight);
      if (firstError !== undefined) throw firstError;
    },
  };
}
