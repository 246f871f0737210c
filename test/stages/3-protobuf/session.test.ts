import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, createServer, connect as dial } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { type Client, ClientError, connect } from '../../../client/client.ts';
import { Link } from '../../../lab/cluster/switchboard.ts';
import type { TransportName } from '../../../server/node/options.ts';
import { STAGES } from '../../../server/stages/stages.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import {
  type Fields,
  fromMessage,
  METHODS,
  type Message,
  type Method,
  messageTypeOf,
  toMessage,
} from '../../../src/wire/grpc.ts';
import { freePort } from '../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { GrpcClient } from '../../shared/grpc-client.ts';
import { long } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';

const LAST_STAGE = STAGES.at(-1)?.number ?? 0;

const stringOfLength = (length: number) => 'x'.repeat(length);
const txn = (then: object[], extraFields: object = {}) => ['txn', { then, ...extraFields }] as const;
const set = (key: string, value: string, extraFields: object = {}) =>
  ['set', { key, value, ...extraFields }] as const;

/** Valid and invalid requests of every kind, as one client might send them. */
const SESSION: readonly (readonly [op: string, fields: object])[] = [
  ['ping', {}],
  ['hello', {}],
  ['help', {}],
  ['members', {}],
  ['hash', {}],
  ['get', { key: '/none' }],
  set('/a', '1'),
  set('/a', '2', { prev: true }),
  set('/b', '', { prev: true }),
  set('/__proto__', 'constructor'),
  set('/ü/\u2028\n\0', '😀'),
  ['get', { key: '/a' }],
  ['get', { key: '/ü/\u2028\n\0', read: 'stale' }],
  ['get', { key: '/a', read: 'linearizable' }],
  ['get', { key: '/a', read: 'fresh' }],
  ['get', { key: '' }],
  ['get', { key: 7 }],
  ['get', {}],
  ['get', { key: '/a', kez: 1 }],
  ['get', { key: stringOfLength(1_025) }],
  ['get', { key: '\ud800' }],
  set('/a', stringOfLength(1_000_001)),
  ['set', { key: '/a' }],
  ['set', { key: '/a', value: null }],
  ['set', { key: '/a', value: 1e300 }],
  set('/a', '3', { if: { mod: 99 } }),
  set('/a', '3', { if: [{ mod: 99 }] }),
  set('/a', '3', { if: [{ absent: true }] }),
  set('/a', '3', { if: [{ exists: true }, { key: '/b', value: '' }] }),
  set('/a', '4', { if: [{}] }),
  set('/a', '4', { if: [] }),
  set('/a', '4', { if: { mod: 2 ** 53 } }),
  set('/a', '4', { if: { mod: 1.5 } }),
  set('/a', '4', { if: [{ absent: false }] }),
  set('/a', '4', { lease: 99 }),
  set('/a', '4', { session: 99, seq: 1 }),
  set('/a', '4', { session: 99 }),
  ['remove', { key: '/none' }],
  ['remove', {}],
  ['remove', { key: '/b', prefix: '/' }],
  ['remove', { key: '/b' }],
  set('/l/1', 'a'),
  set('/l/2/x', 'b'),
  set('/l/2/y', 'c'),
  ['list', {}],
  ['list', { prefix: '/l/', values: true }],
  ['list', { prefix: '/l/', depth: 1, values: true }],
  ['list', { prefix: '/none/' }],
  ['list', { prefix: '/none/', values: true }],
  ['list', { prefix: '/l/', limit: 1 }],
  ['list', { prefix: '/l/', limit: 1, after: '/l/1', values: false }],
  ['list', { limit: 10_001 }],
  txn([{ op: 'set', key: '/t', value: '1', prev: true }], { if: [{ key: '/a', exists: true }] }),
  txn([], {
    if: [{ key: '/a', mod: 1 }],
    else: [
      { op: 'get', key: '/none' },
      { op: 'get', key: '/a' },
      { op: 'list', prefix: '/none/' },
      { op: 'list', prefix: '/none/', values: true },
      { op: 'list', prefix: '/l/', values: true, limit: 1 },
      { op: 'remove', prefix: '/l/2/' },
      { op: 'set', key: '/t', value: '2', prev: true },
    ],
  }),
  txn([{ op: 'set', key: '/t', value: '3', if: [{ absent: true }] }]),
  txn([{ op: 'get', key: '/a', read: 'stale' }]),
  txn([{ op: 'grant', ttl: 1 }]),
  txn([{ key: '/a' }]),
  txn([], { if: [{ mod: 1 }] }),
  ['grant', { ttl: 1_000 }],
  ['grant', { ttl: 0 }],
  set('/leased', 'x', { lease: 1 }),
  ['get', { key: '/leased' }],
  ['list', { prefix: '/leased', values: true }],
  ['leases', { limit: 1 }],
  ['renew', { lease: 1 }],
  ['renew', { lease: 2 }],
  ['revoke', { lease: 1 }],
  ['leases', {}],
  ['session', { ttl: 100 }],
  set('/once', '1', { session: 1, seq: 1 }),
  set('/once', '1', { session: 1, seq: 1 }),
  set('/once', '2', { session: 1, seq: 1 }),
  ['transfer-leader', { to: 'n9' }],
  ['init', { nodes: { n1: '127.0.0.1:1' } }],
  ['init', { nodes: { n1: 'nowhere' } }],
  ['init', { nodes: {} }],
  ['hash', {}],
  ['nonsense', {}],
  ['gett', { key: '/a' }],
  ['get', { key: '/a', forward: false }],
];

/** Fields that differ between any two runs, whatever the transport. */
const VOLATILE_FIELDS = [
  'uptime',
  'memory',
  'log',
  'term',
  'applied',
  'match',
  'level',
  'commit',
  'hash',
  'left',
  'instance',
  'incarnation',
  'origin',
  'connections',
];

function withoutVolatileFields(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutVolatileFields);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, content]) =>
      VOLATILE_FIELDS.includes(name) ? [name, typeof content] : [name, withoutVolatileFields(content)],
    ),
  );
}

/** Waits for the origin and the feature level, which a new leader writes to the log, and on which replies depend. */
function waitUntilBootstrapped(address: string): Promise<void> {
  return eventually('the node has an origin and the highest feature level', async () => {
    const { origin, level } = await LineClient.request(address, 'status');
    return origin !== undefined && level === MAX_FEATURE_LEVEL;
  });
}

describe('the same requests over gRPC and the line protocol', function () {
  this.timeout(60_000);
  const replies = new Map<TransportName | 'calls', unknown[]>();
  const watched = new Map<TransportName, unknown[]>();
  let port: number;

  async function run(transport: TransportName, stage: number): Promise<void> {
    const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    const nodes = [{ id: 'n1', address: `127.0.0.1:${port}` }];
    const listen = { host: '127.0.0.1', port };
    const node = await startNode(stage, { nodes, data, listen, transport });
    const scheme = transport === 'grpc' ? 'grpc://' : '';
    const client = connect(`${scheme}${node.address}`, { session: false });
    try {
      await waitUntilBootstrapped(node.address);
      replies.set(transport, await runAll(client));
      watched.set(transport, await watch(client));
    } finally {
      await client.close();
      await node.close();
      rmSync(data, { recursive: true, force: true });
    }
  }

  async function runAll(client: Client): Promise<unknown[]> {
    const replies: unknown[] = [];
    for (const [op, fields] of SESSION) replies.push(await replyTo(client, op, fields));
    const { id, ...status } = await client.status();
    replies.push(withoutVolatileFields(status));
    return replies;
  }

  /** Replays `SESSION` at a fresh node with a generic gRPC client, skipping requests that the schema cannot express. */
  async function runWithGenericClient(stage: number): Promise<void> {
    const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    const nodes = [{ id: 'n1', address: `127.0.0.1:${port}` }];
    const listen = { host: '127.0.0.1', port };
    const node = await startNode(stage, { nodes, data, listen, transport: 'grpc' });
    const client = new GrpcClient(node.address);
    try {
      await waitUntilBootstrapped(node.address);
      const results: unknown[] = [];
      for (const [op, fields] of SESSION) results.push(await replyOverGrpc(client, op, fields as Fields));
      replies.set('calls', results);
    } finally {
      client.close();
      await node.close();
      rmSync(data, { recursive: true, force: true });
    }
  }

  async function replyOverGrpc(client: GrpcClient, op: string, fields: Fields): Promise<unknown> {
    const method = METHODS.find(candidate => candidate.op === op);
    if (method === undefined || !canExpress(method, fields)) return undefined;
    const { reply } = await client.call(method.name, fields);
    const { error } = reply;
    if (error !== undefined) return withoutVolatileFields({ error });
    const { [fields.values === true ? 'keys' : 'entries']: _unset, ...rest } = reply;
    return withoutVolatileFields(op === 'list' ? rest : reply);
  }

  /** Whether the request fields survive a protobuf round trip unchanged. */
  function canExpress({ request, definition }: Method, fields: Fields): boolean {
    try {
      const message = definition.requestDeserialize(definition.requestSerialize(toMessage(request, fields)));
      expect(fromMessage(request, message as Message)).to.deep.equal(fields);
      return true;
    } catch {
      return false;
    }
  }

  async function replyTo(client: Client, op: string, fields: object): Promise<unknown> {
    try {
      const { id, ...reply } = JSON.parse(await client.requestLine(op, { ...fields }, { timeout: 30_000 }));
      return withoutVolatileFields(reply);
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      return withoutVolatileFields({ error: error.failure });
    }
  }

  /** Returns the events of a key watch from revision 1, followed by the first events of a cluster watch. */
  async function watch(client: Client): Promise<unknown[]> {
    const updates: unknown[] = [];
    const { rev } = await client.get('/a');
    for await (const update of client.watch('', { from: 1 })) {
      updates.push(update);
      if ((update as { rev: number }).rev >= rev) break;
    }
    for await (const event of client.watchCluster()) {
      updates.push(withoutVolatileFields(event));
      if (event.type === 'members') break;
    }
    return updates;
  }

  before(async () => {
    port = await freePort();
    for (const transport of ['lines', 'grpc'] as const) await run(transport, LAST_STAGE);
    await runWithGenericClient(LAST_STAGE);
  });

  for (const [index, [op, fields]] of SESSION.entries()) {
    const json = JSON.stringify(fields);
    it(`both transports give the same reply to ${op} ${json.length > 60 ? `${json.slice(0, 60)}…` : json}`, () => {
      expect(replies.get('grpc')?.[index]).to.deep.equal(replies.get('lines')?.[index]);
    });
  }

  it('generic gRPC calls without client-side validation get the same replies as the line protocol', () => {
    const calls = replies.get('calls') ?? [];
    const expressible = calls.flatMap((reply, index) =>
      reply === undefined ? [] : [{ at: index, answer: reply }],
    );
    expect(expressible).to.have.length.greaterThan(55);
    for (const { at, answer } of expressible) {
      expect(answer, JSON.stringify(SESSION[at]).slice(0, 200)).to.deep.equal(replies.get('lines')?.[at]);
    }
  });

  it('both transports give the same status after all requests', () => {
    expect(replies.get('grpc')?.at(-1)).to.deep.equal(replies.get('lines')?.at(-1));
  });

  it('watches report the same events over both transports', () => {
    expect(watched.get('lines')).to.have.length.greaterThan(10);
    expect(watched.get('grpc')).to.deep.equal(watched.get('lines'));
  });
});

describe('a client over gRPC', () => {
  it('gets the accounts of the memory ledger as numbers', () => {
    const memory = [{ account: 'keys', bytes: { low: 5, high: 1 } }];
    expect(fromMessage(messageTypeOf('StatusReply'), { memory }).memory).to.deep.equal({ keys: 2 ** 32 + 5 });
  });

  long.it('a client reaches a distant node whose HTTP/2 handshake takes more than a second', async () => {
    const node = await startNode(0, { grpcListen: { host: '127.0.0.1', port: 0 } });
    const [outbound, inbound] = [new Link('client', 'node'), new Link('node', 'client')];
    inbound.delay = 1_200;
    const relay = createServer(downstream => {
      const upstream = dial(parseAddress(node.grpcAddress ?? ''));
      for (const socket of [downstream, upstream]) socket.on('error', () => socket.destroy());
      outbound.pipe(downstream, upstream);
      inbound.pipe(upstream, downstream);
    });
    await once(relay.listen(0, '127.0.0.1'), 'listening');
    const { port } = relay.address() as AddressInfo;
    const client = connect(`grpc://127.0.0.1:${port}`, { failFast: true, timeout: 20_000 });
    try {
      expect((await client.ping()).pong).to.equal(true);
    } finally {
      await client.close();
      relay.close();
      await node.close();
    }
  });
});
