import type { Connection, Reply } from '../connection.ts';
import { LIVENESS_TIMEOUT_MS } from '../program-cluster.ts';
import type { ProgramNode } from '../program-node.ts';
import { excerpt, Violation } from '../violation.ts';
import type { Check, CheckContext } from './check.ts';

const REPLY_TIMEOUT_MS = 2_000;
const RETRY_INTERVAL_MS = 100;
/** Long enough for the program to read each packet on its own. */
const PACKET_INTERVAL_MS = 15;

/** A request, and the reply that it must get. */
interface Exchange {
  readonly line: string;
  readonly ok: boolean;
  readonly value?: string | null;
}

const set = (key: string, value: string): Exchange => ({
  line: JSON.stringify({ op: 'set', key, value }),
  ok: true,
});
const get = (key: string, value: string | null): Exchange => ({
  line: JSON.stringify({ op: 'get', key }),
  ok: true,
  value,
});
const PING: Exchange = { line: '{"op":"ping"}', ok: true };

/** How requests are put on the wire. It resolves with the first exchange that failed, if any. */
type Sender = (connection: Connection, exchanges: readonly Exchange[]) => Promise<Mismatch | undefined>;

interface Mismatch {
  readonly exchange: Exchange;
  readonly reply: Reply;
}

async function receiveAll(
  connection: Connection,
  exchanges: readonly Exchange[],
): Promise<Mismatch | undefined> {
  for (const exchange of exchanges) {
    const reply = await connection.receive(exchange.line, REPLY_TIMEOUT_MS);
    const hasValue = exchange.value === undefined || reply.fields.value === exchange.value;
    if (reply.line === undefined || reply.ok !== exchange.ok || !hasValue) return { exchange, reply };
  }
  return undefined;
}

const allAtOnce: Sender = (connection, exchanges) => {
  connection.sendBytes(exchanges.map(({ line }) => `${line}\n`).join(''));
  return receiveAll(connection, exchanges);
};

const oneByOne: Sender = async (connection, exchanges) => {
  for (const exchange of exchanges) {
    const mismatch = await allAtOnce(connection, [exchange]);
    if (mismatch !== undefined) return mismatch;
  }
  return undefined;
};

/** Packets of 7 bytes end inside lines and inside characters, and some hold parts of two lines. */
function inSmallPackets({ cluster }: CheckContext): Sender {
  return async (connection, exchanges) => {
    const bytes = Buffer.from(exchanges.map(({ line }) => `${line}\n`).join(''));
    for (let start = 0; start < bytes.length; start += 7) {
      connection.sendBytes(bytes.subarray(start, start + 7));
      await cluster.sleep(PACKET_INTERVAL_MS);
    }
    return receiveAll(connection, exchanges);
  };
}

async function findServer({ cluster, monitor }: CheckContext): Promise<string> {
  const [first = '', ...others] = cluster.ids;
  return others.length === 0 ? first : (await monitor.waitForLeader(cluster.ids)).id;
}

/**
 * Runs exchanges on one connection. They are repeated after a rejection or a timeout, which an election may cause. Each
 * repetition has its own key suffix, since a deposed leader may still forward the earlier writes.
 */
async function converse(
  context: CheckContext,
  send: Sender,
  exchangesFor: (suffix: string) => readonly Exchange[],
): Promise<void> {
  const { cluster } = context;
  let violation: Violation | undefined;
  let attempts = 0;
  const attempt = async () => {
    attempts += 1;
    const id = await findServer(context);
    const connection = cluster.node(id).connect();
    const mismatch = await send(connection, exchangesFor(attempts === 1 ? '' : `-${attempts}`));
    connection.close();
    violation = mismatch && describeMismatch(id, mismatch);
    if (mismatch === undefined || mismatch.reply.ok) return true;
    // A single node that has no `status` has no elections either, so its rejection is final.
    const isRejection = mismatch.reply.line !== undefined;
    return isRejection && cluster.ids.length === 1 && (await lacksStatus(cluster.node(id)));
  };
  await cluster.waitFor(attempt, LIVENESS_TIMEOUT_MS, RETRY_INTERVAL_MS);
  if (violation !== undefined) throw violation;
}

async function lacksStatus(node: ProgramNode): Promise<boolean> {
  const { line, fields } = await node.request({ op: 'status' }, REPLY_TIMEOUT_MS);
  return line !== undefined && fields.role === undefined;
}

function describeMismatch(id: string, { exchange: { line, ok, value }, reply }: Mismatch): Violation {
  const details = [
    `request:  ${excerpt(line)}`,
    `expected: ${excerpt(JSON.stringify({ ok, value }))}`,
    `received: ${reply.line === undefined ? `nothing (${reply.problem})` : excerpt(reply.line)}`,
  ];
  return new Violation('protocol', [`${id} did not reply as the contract specifies`, ...details].join('\n'));
}

export const SERVER_CHECKS: readonly Check[] = [
  {
    name: 'set-and-get',
    stage: 0,
    title: 'get returns exactly what was set',
    hint: 'Implement set and get with a map of strings. Use a JSON library for requests and replies, and allow lines of 100 kB.',
    async run(context) {
      const values = ['1', '', ' "quoted" \\ \n\t ', 'grüße 日本語 🚣 \u2028', 'x'.repeat(90_000)];
      // Each conversation is short, since it must fit between two elections of a busy machine.
      for (const [index, value] of values.entries())
        await converse(context, oneByOne, suffix => [
          set(`/text/${index}${suffix}`, value),
          get(`/text/${index}${suffix}`, value),
        ]);
      await converse(context, oneByOne, suffix => [
        set(`/é ü${suffix}`, 'first'),
        set(`/é ü${suffix}`, 'last'),
        get('/absent', null),
        get(`/é ü${suffix}`, 'last'),
      ]);
    },
  },
  {
    name: 'framing',
    stage: 0,
    title: 'requests may be split across packets, or share one',
    hint: 'TCP is a stream of bytes. Buffer them, split at each newline, and decode only whole lines. Finish each request of a connection before the next.',
    async run(context) {
      const { cluster } = context;
      cluster.recording.addStep('send requests in packets of 7 bytes');
      const value = '🚣🚣🚣🚣';
      await converse(context, inSmallPackets(context), () => [
        set('/split', value),
        get('/split', value),
        PING,
      ]);
      cluster.recording.addStep('send 30 requests in one packet');
      const values = Array.from({ length: 10 }, (_, index) => `pipelined ${index}`);
      await converse(context, allAtOnce, suffix =>
        values.flatMap(text => [set(`/batch${suffix}`, text), get(`/batch${suffix}`, text), PING]),
      );
    },
  },
  {
    name: 'bad-lines',
    stage: 0,
    title: 'an invalid line gets an error, and the connection stays open',
    hint: 'Reply with "ok":false to anything that is not a valid request, and go on reading.',
    run(context) {
      const lines = [
        '{"op":"get","key":',
        'not json',
        '[1,2]',
        'null',
        '{}',
        '{"op":"fly"}',
        '{"op":"get"}',
        '{"op":"set","key":"/bad"}',
      ];
      const exchanges = lines.flatMap(line => [{ line, ok: false }, PING]);
      return converse(context, oneByOne, () => [...exchanges, get('/bad', null)]);
    },
  },
  {
    name: 'concurrent-clients',
    stage: 0,
    title: 'clients are served concurrently, and see one order of writes',
    hint: 'Serve each connection on its own thread or task, share one map between them, and protect it with a lock.',
    async run(context) {
      const { cluster, clients, rng } = context;
      const node = cluster.node(await findServer(context));
      cluster.recording.addStep('one client stalls in the middle of a line, and one disconnects there');
      const [stalled, leaving] = [node.connect(), node.connect()];
      for (const connection of [stalled, leaving]) connection.sendBytes('{"op":"set","key":"/never');
      await converse(context, oneByOne, () => [PING]);
      leaving.close();
      const runClient = async (random = rng.fork()) => {
        for (let count = 0; count < 15; count += 1) {
          const key = random.pick(['/x', '/y']);
          await (random.chance(0.5) ? clients.commit(cluster.ids, key) : clients.read(cluster.ids, key));
        }
      };
      await Promise.all(Array.from({ length: 8 }, () => runClient()));
      stalled.close();
    },
  },
];
