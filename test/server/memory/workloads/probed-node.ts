import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { expect } from 'chai';
import type { Cluster } from '../../../../lab/cluster/cluster.ts';
import { MAX_FEATURE_LEVEL } from '../../../../server/state/command-levels.ts';
import { LIMITS } from '../../../../src/wire/limits.ts';
import type { Notice } from '../../../../src/wire/notice.ts';
import { LineClient, type Reply } from '../../../../tools/shared/line-client.ts';
import { eventually, startCluster } from '../../../shared/cluster.ts';
import { cheapHash } from '../../../shared/passwords.ts';
import { FIXTURE, txn } from './workload.ts';

/** Only turns a hang into a failure. Garbage collection makes a node with a nearly full heap slow. */
export const TIMEOUT_MS = 200_000;
export const HEAP_MIB = Number(process.env.HEAP_MIB ?? 128);
const TINY_KEY_BATCHES = 40;
/** Large values are the cheapest way to leave less of the heap for a workload to fill. */
const FILLER_VALUE = 'f'.repeat(LIMITS.value);
const FILLER_PREFIXES = Array.from({ length: LIMITS.conditions }, (_, n) => `/${n}/`.padEnd(1_000, 'f'));
const FILLER_COUNT = HEAP_MIB * 0.375;
const WINDOW_BYTES = 16_777_216;
const BALLAST_VALUE = 'b'.repeat(2_000);

/** Makes a node report the heap that it really uses, whatever its ledger says. */
const PROBE = `process.on('SIGUSR2', () => {
  gc();
  console.error('live heap ' + process.memoryUsage().heapUsed);
});`;

/** A node process with a small heap and the keys of `FIXTURE`. A second one joins it in `installSnapshot`. */
export class ProbedNode {
  #cluster!: Cluster;
  #onProbed: (bytes: number) => void = () => {};
  readonly #connections: { destroy(): void }[] = [];
  /** It watches the ballast from the start, since a node may have no memory left for a watch later. */
  #watcher!: LineClient;

  get address(): string {
    return this.#cluster.node('n1').address;
  }

  /** `largeValues` is how many values of 1 MB the ballast has. */
  async start({
    largeValues = FILLER_COUNT,
    heapFlags = [`--max-old-space-size=${HEAP_MIB}`],
  }): Promise<void> {
    this.#cluster = await startCluster({
      nodes: 2,
      waiting: 1,
      flags: ['--etcd', '127.0.0.1:0', '--tail-entries', '1', '--catch-up-bytes', '1'],
      nodeFlags: () => [
        ...heapFlags,
        '--max-semi-space-size=2', // with a large one, a small heap gets only full collections
        '--expose-gc',
        '--single-threaded-gc', // which takes less CPU time in all
        `--import=data:text/javascript,${encodeURIComponent(PROBE)}`,
      ],
      onLine: (_, line) => {
        if (line.startsWith('live heap ')) this.#onProbed(Number(line.split(' ')[2]));
      },
      onEnd: () => this.#onProbed(Number.NaN),
    });
    await eventually(
      'the cluster is at the highest feature level',
      async () => (await this.accept({ op: 'status' })).level === MAX_FEATURE_LEVEL,
    );
    await this.#writeFixture(largeValues);
    this.#watcher = await LineClient.connect(this.address);
    await this.#watcher.request({ op: 'watch', prefix: FIXTURE.ballast, prev: true });
  }

  async #writeFixture(largeValues: number): Promise<void> {
    const { tinyKeys, ballast, lease, user, password, role, candidate } = FIXTURE;
    const batchesOf = (count: number, prefix: string, fields: object) =>
      Array.from({ length: count }, (_, batch) =>
        txn(
          Array.from({ length: LIMITS.operations }, (_, index) => ({
            op: 'set',
            key: `${prefix}batch-${batch}/${index}`,
            ...fields,
          })),
        ),
      );
    const requests = [
      { op: 'grant', ttl: 3_600, lease },
      { op: 'set', key: candidate, value: '', lease },
      { op: 'set-role', role },
      { op: 'set-user', user, hash: cheapHash(password) },
      ...batchesOf(TINY_KEY_BATCHES, tinyKeys, { value: '', lease }),
      ...batchesOf(HEAP_MIB / 8, ballast, { value: BALLAST_VALUE }),
      ...Array.from({ length: largeValues }, (_, n) => ({
        op: 'set',
        key: `${ballast}large/${n}`,
        value: FILLER_VALUE,
      })),
    ];
    await this.acceptAll(requests);
  }

  async acceptAll(requests: readonly object[]): Promise<void> {
    const client = await this.connectLines();
    client.send(...requests.map(request => ({ ...request, timeout: TIMEOUT_MS })));
    for (const { error } of await client.readReplies(requests.length, TIMEOUT_MS))
      expect(error).to.equal(undefined);
  }

  send(request: object, id = 'n1'): Promise<Reply> {
    return LineClient.request(
      this.#cluster.node(id).address,
      { ...request, timeout: TIMEOUT_MS },
      TIMEOUT_MS,
    );
  }

  async connectLines(): Promise<LineClient> {
    const client = await LineClient.connect(this.address);
    this.#connections.push(client.socket);
    return client;
  }

  /** With a stream window of 0, the client reads no messages. */
  connectEtcd(streamWindowBytes = WINDOW_BYTES): ClientHttp2Session {
    const settings = { initialWindowSize: streamWindowBytes };
    const url = `http://${this.#cluster.node('n1').etcdAddress}`;
    const session = connectHttp2(url, { settings, maxSessionMemory: 1_000 });
    session.once('connect', () => session.setLocalWindowSize(WINDOW_BYTES));
    this.#connections.push(session.on('error', () => {}));
    return session;
  }

  closeConnections(): void {
    for (const connection of this.#connections.splice(0)) connection.destroy();
  }

  /** Sends a request, and expects it to succeed. */
  async accept(request: object, id = 'n1'): Promise<Reply> {
    const reply = await this.send(request, id);
    expect(reply.error?.message).to.equal(undefined);
    return reply;
  }

  /** The heap that the node uses after a full garbage collection. */
  async liveBytes(id = 'n1'): Promise<number> {
    this.expectAlive();
    const probed = new Promise<number>(resolve => {
      this.#onProbed = resolve;
    });
    process.kill(this.#cluster.node(id).pid as number, 'SIGUSR2');
    const bytes = await probed;
    this.expectAlive();
    return bytes;
  }

  expectAlive(): void {
    for (const { id, state, stderr } of this.#cluster.nodes)
      expect(state, `${id} has stopped:\n${stderr.join('\n')}\n`).not.to.equal('ended');
  }

  /** Reads every key through etcd's JSON gateway. The node may disconnect the client, since the reply is too large. */
  async readAllAsJson(): Promise<void> {
    const body = JSON.stringify({ key: btoa('/'), range_end: btoa('0') });
    const call = this.connectEtcd().request({ ':method': 'POST', ':path': '/v3/kv/range' });
    await new Promise(resolve =>
      call
        .on('error', () => {})
        .on('close', resolve)
        .end(body)
        .resume(),
    );
  }

  async fillWithData(prefix = '/k/'): Promise<void> {
    await this.#fill(n => ({ op: 'set', key: `${prefix}filler/${n}`, value: FILLER_VALUE }));
  }

  /** Fills the store with keys of 1 kB and no values, so that its history also consists of such keys. */
  async fillWithLongKeys(): Promise<void> {
    const setOf = (name: string) => ({ op: 'set', key: `/k/${name}/${'ж'.repeat(500)}`, value: '' });
    await this.#fill(n => ({ op: 'txn', then: Array.from({ length: 125 }, (_, i) => setOf(`${n}-${i}`)) }));
  }

  /** Such keys need the largest reserve for their removal. */
  async fillWithTinyKeys(): Promise<void> {
    const setOf = (name: string) => ({ op: 'set', key: `/k/${name}`, value: '' });
    await this.#fill(n => txn(Array.from({ length: 125 }, (_, i) => setOf(`${n}-${i}`))));
  }

  /** Small metadata is accepted for longer, so small roles follow the large ones. */
  async fillWithMetadata(): Promise<void> {
    for (const read of [FILLER_PREFIXES, FILLER_PREFIXES.slice(0, 2)])
      await this.#fill(n => ({
        op: 'set-role',
        role: `filler${read.length}-${n}`,
        read,
        write: read.slice(1),
      }));
  }

  async #fill(requestOf: (n: number) => object): Promise<void> {
    const client = await this.connectLines();
    for (let n = 0; ; n += 1) {
      const { error } = await client.request({ ...requestOf(n), timeout: TIMEOUT_MS }, TIMEOUT_MS);
      if (error === undefined) continue;
      // Small roles may reach the limit on their number first.
      expect(error.message).to.match(/memory|limit of 1000 roles/);
      return;
    }
  }

  /** Removes the keys that workloads have added, after which the node must have room for others. */
  async removeAddedKeys(): Promise<void> {
    await this.accept({ op: 'remove', prefix: '/k/' });
    const hasRoom = async () => {
      this.expectAlive();
      const { notices = [] } = await this.accept({ op: 'status' });
      return notices.every(({ code }: Notice) => code !== 'memory-full');
    };
    await eventually('the memory is no longer full', hasRoom, TIMEOUT_MS);
    // The first measurement may not show yet that removed values are still held.
    for (let count = 0; count < 2; count += 1) await this.liveBytes();
    await this.accept({ op: 'set', key: '/more', value: '' });
  }

  /** Removes every key in one revision, which the watcher must receive whole. */
  async removeAll(): Promise<void> {
    const { count } = await this.accept({
      op: 'range',
      key: FIXTURE.ballast,
      to: '/ballast0',
      only: 'count',
    });
    const { rev } = await this.accept({ op: 'remove', prefix: '' });
    let notification = await this.#watcher.readReply(TIMEOUT_MS);
    while (notification.progress) notification = await this.#watcher.readReply(TIMEOUT_MS);
    // The oldest watches are the first to be closed if the removal needs their memory.
    if (notification.closed?.code === 'BUSY') return;
    expect([notification.closed, notification.rev, notification.events?.length]).to.eql([
      undefined,
      rev,
      count,
    ]);
  }

  async restart(): Promise<void> {
    const { rev } = await this.accept({ op: 'get', key: '/' });
    await this.#cluster.node('n1').kill();
    await this.#cluster.node('n1').start();
    expect(await this.accept({ op: 'get', key: '/' })).to.include({ rev });
  }

  /** Adds a learner with the same heap, which has to catch up from a snapshot. */
  async installSnapshot(): Promise<void> {
    await this.accept({ op: 'snapshot' });
    const { id, address } = this.#cluster.node('n2');
    await this.accept({ op: 'add-learner', node: { id, address } });
    const hasCaughtUp = async () => {
      this.expectAlive();
      const [leader, learner] = await Promise.all(
        ['n1', id].map(each => this.accept({ op: 'status' }, each)),
      );
      return learner?.hash === leader?.hash && learner?.snapshot.index > 0;
    };
    await eventually(`${id} has installed the state of its leader`, hasCaughtUp, TIMEOUT_MS);
  }

  /** The learner has its leader's heap, so it must take whatever the leader accepts. */
  async expectLearnerHasRoom(): Promise<void> {
    // An increase of the runtime counts once two collections have found it.
    for (let count = 0; count < 2; count += 1) {
      await this.liveBytes('n2');
      await this.accept({ op: 'status' }, 'n2');
    }
    const { notices = [] } = await this.accept({ op: 'status' }, 'n2');
    expect(notices.map(({ code }: Notice) => code)).not.to.include('out-of-memory');
  }

  /** Fails if a node has aborted, which explains more than the broken connection that a test then sees. */
  async stop(): Promise<void> {
    this.closeConnections();
    await this.#watcher?.close();
    try {
      this.expectAlive();
    } finally {
      this.#cluster.killAll();
      await this.#cluster.stop();
    }
  }
}
