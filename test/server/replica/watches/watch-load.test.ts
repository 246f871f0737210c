import { mkdtempSync, rmSync } from 'node:fs';
import { request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect } from 'chai';
import { Etcd3 } from 'etcd3';
import type { Cluster } from '../../../../lab/cluster/cluster.ts';
import { freePorts } from '../../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { eventually, startCluster, waitUntilReady } from '../../../shared/cluster.ts';
import { GrpcClient } from '../../../shared/grpc-client.ts';
import { full, long } from '../../../shared/long.ts';

const TIMEOUT_MS = 120_000;
const PREFIX = '/load/';

interface Addresses {
  readonly lines: string;
  readonly grpc: string;
  readonly etcd: string;
}

/** What a watch has received. */
class ReceivedEvents {
  isOpen = false;
  readonly revs: number[] = [];
  events = 0;
  /** Set if the watch was interrupted in any way, even one that a client would recover from. */
  error: unknown;

  add(rev: number, events: number): void {
    this.revs.push(rev);
    this.events += events;
  }

  async waitFor(rev: number): Promise<void> {
    const isDone = () => this.error !== undefined || this.revs.at(-1) === rev;
    await eventually(`revision ${rev} arrives`, isDone, TIMEOUT_MS);
    expect(this.error, `after ${this.revs.length} revisions`).to.equal(undefined);
  }
}

/** Starts a watch of `PREFIX` with previous values, and returns a function that closes it. */
type StartWatch = (addresses: Addresses, received: ReceivedEvents) => Promise<() => unknown>;

const PROTOCOLS: Readonly<Record<string, StartWatch>> = {
  async lines({ lines }, received) {
    const client = await LineClient.connect(lines);
    received.isOpen = (await client.request({ op: 'watch', prefix: PREFIX, prev: true })).ok;
    const read = async () => {
      for (;;) {
        const { rev = 0, events, closed } = await client.readReply(TIMEOUT_MS);
        if (events !== undefined) received.add(rev, events.length);
        received.error ??= closed?.message;
      }
    };
    read().catch(error => {
      received.error ??= error;
    });
    return () => client.socket.destroy();
  },

  async gRPC({ grpc }, received) {
    const client = new GrpcClient(grpc);
    const stream = client.stream('Watch', { prefix: PREFIX, prev: true });
    stream.on('data', ({ rev, events = [] }) => {
      received.isOpen = true;
      if (events.length > 0) received.add(Number(rev), events.length);
    });
    stream.on('error', error => {
      received.error ??= error.message;
    });
    return () => {
      stream.cancel();
      client.close();
    };
  },

  async 'etcd gRPC'({ etcd }, received) {
    const client = new Etcd3({ hosts: etcd });
    const watcher = await client.watch().prefix(PREFIX).withPreviousKV().create();
    received.isOpen = true;
    const fail = (error: Error) => {
      received.error ??= error.message;
    };
    watcher.on('data', ({ header, events }) => {
      if (events.length > 0) received.add(Number(header.revision), events.length);
    });
    watcher.on('error', fail).on('disconnected', fail);
    return async () => {
      if (received.error === undefined) await watcher.cancel();
      client.close();
    };
  },

  async 'etcd JSON'({ etcd }, received) {
    const call = request(`http://${etcd}/v3/watch`, { method: 'POST' }, response => {
      const lines = createInterface({ input: response }).on('error', () => {});
      lines.on('line', line => {
        const { result, error } = JSON.parse(line);
        received.isOpen = true;
        if (result?.events !== undefined) received.add(Number(result.header.revision), result.events.length);
        if (error !== undefined || result.canceled) received.error ??= line;
      });
    });
    call.on('error', error => {
      received.error ??= error;
    });
    call.end(
      JSON.stringify({ create_request: { key: btoa(PREFIX), range_end: btoa('/load0'), prev_kv: true } }),
    );
    return () => call.destroy();
  },
};

/**
 * A node waits for a watcher only briefly, and these watchers may have to wait for a CPU. So from SIGUSR2 on, the
 * monotonic clock of a node runs a thousand times slower, which makes every watcher that reads a fast one.
 */
const SLOW_CLOCK_FLAGS = [
  '--import',
  `data:text/javascript,${encodeURIComponent(`
    process.once('SIGUSR2', () => {
      const now = performance.now.bind(performance);
      const since = now();
      performance.now = () => since + (now() - since) / 1000;
    });
  `)}`,
];

describe('watches of real nodes under load', function () {
  this.timeout(4 * TIMEOUT_MS);
  let cleanups: (() => unknown)[] = [];

  afterEach(async () => {
    for (const cleanup of cleanups.reverse()) await cleanup();
    cleanups = [];
  });

  async function start(nodes: number, ...flags: string[]) {
    const ports = await freePorts(2 * nodes);
    const portsOf = (id: string) => {
      const offset = 2 * (Number(id.slice(1)) - 1);
      return { grpc: `127.0.0.1:${ports[offset]}`, etcd: `127.0.0.1:${ports[offset + 1]}` };
    };
    const flagsOf = (id: string) => ['--grpc-listen', portsOf(id).grpc, '--etcd', portsOf(id).etcd, ...flags];
    const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    cleanups.push(() => rmSync(data, { recursive: true, force: true }));
    const cluster: Cluster = await startCluster({ nodes, data, flagsOf, nodeFlags: () => SLOW_CLOCK_FLAGS });
    cleanups.push(() => cluster.stop());
    await waitUntilReady(cluster);
    if (process.platform !== 'win32')
      for (const { pid } of cluster.nodes) if (pid !== undefined) process.kill(pid, 'SIGUSR2');
    const addressesOf = (id: string): Addresses => ({ lines: cluster.node(id).address, ...portsOf(id) });
    return { cluster, leader: 'n1', addressesOf };
  }

  async function watch(startWatch: StartWatch, addresses: Addresses): Promise<ReceivedEvents> {
    const received = new ReceivedEvents();
    cleanups.push(await startWatch(addresses, received));
    await eventually('the watch is open', () => received.isOpen);
    return received;
  }

  /** Each writer overwrites its own key as fast as the node replies. Returns the revisions of all writes, in order. */
  async function saturate(
    address: string,
    writers: number,
    writes: number,
    bytes: number,
  ): Promise<number[]> {
    const value = 'v'.repeat(bytes);
    const revs: number[] = [];
    const write = async (_: unknown, writer: number) => {
      const client = await LineClient.connect(address);
      cleanups.push(() => client.socket.destroy());
      // Encoded once, so that the writers leave this process time for the watchers.
      const line = Buffer.from(
        `${JSON.stringify({ op: 'set', key: `${PREFIX}${writer}`, value, timeout: TIMEOUT_MS })}\n`,
      );
      for (let count = 0; count < writes; count += 1) {
        client.socket.write(line);
        const reply = await client.readReply(TIMEOUT_MS);
        expect(reply, JSON.stringify(reply)).to.include({ ok: true });
        revs.push(reply.mod);
      }
    };
    await Promise.all(Array.from({ length: writers }, write));
    return revs.sort((a, b) => a - b);
  }

  for (const [protocol, startWatch] of Object.entries(PROTOCOLS)) {
    const tier = protocol === 'lines' ? long : full;
    tier.it(`a fast watcher gets every event of a saturated node over ${protocol}`, async () => {
      const { leader, addressesOf } = await start(1);
      const received = await watch(startWatch, addressesOf(leader));
      const revs = await saturate(addressesOf(leader).lines, 100, 40, 50_000);
      await received.waitFor(Math.max(...revs));
      expect(received.revs).to.deep.equal(revs);
    });

    tier.it(`a fast watcher gets every event of a follower that catches up over ${protocol}`, async () => {
      const { cluster, leader, addressesOf } = await start(3, '--history-size', '8000000');
      const follower = cluster.node(cluster.ids.find(id => id !== leader) ?? '');
      const received = await watch(startWatch, addressesOf(follower.id));
      follower.pause();
      // More than twice the history.
      const revs = await saturate(addressesOf(leader).lines, 10, 40, 50_000);
      follower.resume();
      await received.waitFor(Math.max(...revs));
      expect(received.revs).to.deep.equal(revs);
    });
  }

  long.it(
    'a prefix removal that exceeds the history limit arrives as one revision on every protocol',
    async () => {
      const { leader, addressesOf } = await start(1, '--history-size', '500000');
      const client = await LineClient.connect(addressesOf(leader).lines);
      cleanups.push(() => client.socket.destroy());
      const keys = 30_000;
      for (let first = 0; first < keys; first += 100) {
        const sets = Array.from({ length: 100 }, (_, index) => ({
          op: 'set',
          key: `${PREFIX}${first + index}`,
          value: 'v',
        }));
        expect(await client.request({ op: 'txn', then: sets })).to.include({ ok: true });
      }
      const watches: ReceivedEvents[] = [];
      for (const startWatch of Object.values(PROTOCOLS))
        watches.push(await watch(startWatch, addressesOf(leader)));
      const { rev = 0 } = await client.request({ op: 'remove', prefix: PREFIX });
      await client.request({ op: 'set', key: `${PREFIX}after`, value: 'v' });
      for (const received of watches) {
        await received.waitFor(rev + 1);
        expect([received.revs, received.events]).to.deep.equal([[rev, rev + 1], keys + 1]);
      }
    },
  );
});
