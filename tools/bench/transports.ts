import { rmSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { type Client, connect } from '../../client/client.ts';
import { NodeProcess } from '../../lab/cluster/node-process.ts';
import { STAGES } from '../../stages/stages.ts';
import { ByteCounter } from './byte-counter.ts';
import { describeDisk, makeDirectory } from './disk.ts';
import { measureTable, type Plan } from './measure.ts';
import { freePorts } from './ports.ts';
import { printLoad } from './report.ts';
import { type ClientKind, keysOf, valueOfSize } from './requests.ts';
import { cluster, type Subject, stage } from './subjects.ts';
import type { Row, Table } from './tables.ts';

const FULL_PLAN: Plan = { rounds: 5, warmUp: 300, duration: 1_000, isQuick: false };
const QUICK_PLAN: Plan = { rounds: 3, warmUp: 100, duration: 300, isQuick: true };
const VALUE_CHARS = 100;
/** The number of operations whose bytes are counted, and the milliseconds for which the idle traffic is counted. */
const COUNTED_OPS = 500;
const IDLE_SAMPLE_MS = 2_000;

const TRANSPORTS = ['lines', 'grpc'] as const;
type Transport = (typeof TRANSPORTS)[number];
const TRANSPORT_LABELS = { lines: 'lines', grpc: 'gRPC' } as const;
const LAST_STAGE = STAGES.at(-1)?.number ?? 0;

export interface TransportsOptions {
  readonly isQuick: boolean;
  readonly directory: string | undefined;
}

/** Compares JSON lines with gRPC, for clients and between nodes: bytes and rates. */
export async function transports({ isQuick, directory: parent }: TransportsOptions): Promise<void> {
  const directory = makeDirectory(parent);
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => process.exit(130));
  const plan = isQuick ? QUICK_PLAN : FULL_PLAN;
  const processors = cpus();
  console.log(`Node ${process.version}, ${processors.length} × ${processors[0]?.model.trim()}`);
  console.log(describeDisk(directory));
  console.log(`medians of ${plan.rounds} rounds of ${plan.duration} ms; values of ${VALUE_CHARS} bytes`);

  await printBytes(join(directory, 'bytes'));
  for (const table of [oneNode(), threeNodes()]) {
    console.log(`\n\n${table.title}\n${table.about}`);
    await measureTable(table, plan, join(directory, table.name), printLoad);
  }
}

/** A row for writes and one for reads. With `against`, they are compared with the rows of that name. */
function rowsFor(subject: Subject, clientKind: ClientKind, name: string, against?: string): Row[] {
  return (['set', 'get'] as const).map(op => {
    const label = op === 'set' ? 'write' : 'read';
    const other = against === undefined ? {} : { against: `${label}, ${against}` };
    return { name: `${label}, ${name}`, subject, clientKind, op, size: VALUE_CHARS, ...other };
  });
}

const LOADS = [1, 64].map(callers => ({ callers, depth: 1 }));

function oneNode(): Table {
  const node = stage(0, ['--transport', 'grpc']);
  return {
    name: 'node',
    title: 'One node of stage 0, over lines and over gRPC',
    about: 'All callers share one client with one connection.',
    loads: LOADS,
    shows: 'ratio',
    rows: [...rowsFor(node, 'raftline', 'lines'), ...rowsFor(node, 'grpc', 'gRPC', 'lines')],
  };
}

function threeNodes(): Table {
  const [lines, grpc] = TRANSPORTS.map(name =>
    cluster(3, ['--transport', name], ` over ${TRANSPORT_LABELS[name]}`),
  );
  if (lines === undefined || grpc === undefined) throw new Error('there are two transports');
  const base = 'lines, nodes lines';
  return {
    name: 'cluster',
    title: 'Three nodes of the last stage',
    about:
      'All callers share one client, which is connected to the leader. Clients and nodes use lines or gRPC.',
    loads: LOADS,
    shows: 'ratio',
    rows: [
      ...rowsFor(lines, 'raftline', base),
      ...rowsFor(grpc, 'raftline', 'lines, nodes gRPC', base),
      ...rowsFor(grpc, 'grpc', 'gRPC, nodes gRPC', base),
    ],
  };
}

/** The bytes of one operation, without the headers of TCP and IP. */
interface BytesPerOp {
  readonly write: number;
  readonly read: number;
  readonly betweenNodes: number;
}

async function printBytes(directory: string): Promise<void> {
  const counted = new Map<Transport, BytesPerOp>();
  for (const transport of TRANSPORTS) {
    counted.set(transport, await countBytes(transport, join(directory, transport)));
  }
  console.log('\nBytes of one operation: the request with its reply, and the messages between three nodes');
  console.log(`${''.padEnd(34)}${TRANSPORTS.map(name => TRANSPORT_LABELS[name].padStart(10)).join('')}`);
  const label: readonly (readonly [keyof BytesPerOp, string])[] = [
    ['write', 'write, client and node'],
    ['read', 'read, client and node'],
    ['betweenNodes', 'write, between three nodes'],
  ];
  for (const [field, name] of label) {
    const cells = TRANSPORTS.map(transport => Math.round(counted.get(transport)?.[field] ?? 0));
    console.log(`${name.padEnd(34)}${cells.map(cell => cell.toLocaleString('en').padStart(10)).join('')}`);
  }
}

/** Counts the bytes between the nodes of a cluster, and between a client and the leader. */
async function countBytes(transport: Transport, directory: string): Promise<BytesPerOp> {
  const [peerCounter, clientCounter] = [new ByteCounter(), new ByteCounter()];
  const proxy = await peerCounter.listen();
  const ports = await freePorts(3);
  const members = ports.map((port, index) => ({ id: `n${index + 1}`, address: `127.0.0.1:${port}` }));
  const list = members.map(({ id, address }) => `${id}=${address}`).join(',');
  const nodes = members.map(({ id, address }) => {
    const transportFlags = ['--transport', transport, '--peer-proxy', `http://${id}@127.0.0.1:${proxy}`];
    const flags = [
      '--stage',
      String(LAST_STAGE),
      '--nodes',
      list,
      '--data',
      join(directory, id),
      ...transportFlags,
    ];
    return new NodeProcess({ id, address }, { flags });
  });
  const client = connect(members.map(({ address }) => address));
  try {
    await Promise.all(nodes.map(node => node.start()));
    await client.set('/first', '');
    const { leader } = await client.status();
    const clientProxy = await clientCounter.proxyTo(leader?.address ?? '');
    // Without a session, which would add a request at the beginning, and two fields to each write.
    const counted = connect(`${transport === 'grpc' ? 'grpc://' : ''}${clientProxy.address}`, {
      session: false,
    });
    const write = await bytesPerOperation(counted, clientCounter, peerCounter, key =>
      counted.set(key, valueOfSize(VALUE_CHARS)),
    );
    const read = await bytesPerOperation(counted, clientCounter, peerCounter, key => counted.get(key));
    await counted.close();
    clientProxy.close();
    return { write: write.client, read: read.client, betweenNodes: write.nodes };
  } finally {
    await client.close();
    await Promise.all(nodes.map(node => node.stop()));
    peerCounter.close();
    clientCounter.close();
  }
}

/** The average bytes of one operation, without the idle traffic of the nodes. */
async function bytesPerOperation(
  client: Client,
  clientCounter: ByteCounter,
  peerCounter: ByteCounter,
  operation: (key: string) => Promise<unknown>,
): Promise<{ readonly client: number; readonly nodes: number }> {
  await client.ping();
  const idle = peerCounter.bytes;
  await new Promise(resolve => setTimeout(resolve, IDLE_SAMPLE_MS));
  const perMillisecond = (peerCounter.bytes - idle) / IDLE_SAMPLE_MS;
  const [clientBytes, nodeBytes, startedAt] = [clientCounter.bytes, peerCounter.bytes, performance.now()];
  for (const key of keysOf(VALUE_CHARS).slice(0, COUNTED_OPS)) await operation(key);
  const elapsedMs = performance.now() - startedAt;
  return {
    client: (clientCounter.bytes - clientBytes) / COUNTED_OPS,
    nodes: (peerCounter.bytes - nodeBytes - perMillisecond * elapsedMs) / COUNTED_OPS,
  };
}
