import { valueFor } from '../../wire/binary-value.ts';
import { type Call, detached, type EtcdNode, type StreamCall, type Streaming, type Unary } from './call.ts';
import { keyValueOf, textOf } from './entries.ts';
import { EtcdError, errorFrom } from './errors.ts';
import { KeyEvents } from './key-events.ts';
import { Queue } from './queue.ts';
import type {
  CampaignRequest,
  CampaignResponse,
  HeaderOnly,
  LeaderKey,
  LeaderRequest,
  LeaderResponse,
  ProclaimRequest,
  ResignRequest,
} from './schema.ts';

const NOT_LEADER = 'election: not leader';
const NO_LEADER = 'election: no leader';

/** The service Election. The leader is the first client in the queue of an election, and the value of its key is what it says. */
export function electionOf(node: EtcdNode) {
  const queueOf = (name: Buffer) => new Queue(node, textOf(name, 'name'), NOT_LEADER);

  const Campaign: Unary<CampaignRequest, CampaignResponse> = async ({ name, lease, value }, call) => {
    const place = await queueOf(name).enter(lease, valueFor(value), call);
    const leader = { name, key: place.key, rev: place.create, lease: place.lease };
    return { header: node.header(place.rev), leader };
  };

  /** Changes the key of a leader, if it still is the one of its campaign. */
  async function change(leader: LeaderKey<Buffer> | null, op: 'set' | 'remove', value: string, call: Call) {
    if (leader === null) throw new EtcdError('UNKNOWN', '"leader" field must be provided');
    const key = textOf(leader.key, 'key');
    const { rev, succeeded } = await node.send(
      {
        op: 'txn',
        if: [{ key, create: Number(leader.rev) }],
        // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
        then: [op === 'set' ? { op, key, value, keep: 'lease' } : { op, key }],
      },
      call,
    );
    return { header: node.header(rev), isLeader: succeeded === true };
  }

  const Proclaim: Unary<ProclaimRequest, HeaderOnly> = async ({ leader, value }, call) => {
    const { header, isLeader } = await change(leader, 'set', valueFor(value), call);
    if (!isLeader) throw new EtcdError('UNKNOWN', NOT_LEADER);
    return { header };
  };

  const Resign: Unary<ResignRequest, HeaderOnly> = async ({ leader }, call) => {
    const { header } = await change(leader, 'remove', '', call);
    return { header };
  };

  const Leader: Unary<LeaderRequest, LeaderResponse> = async ({ name }, call) => {
    const { rev, entry } = await queueOf(name).first(call);
    if (entry === undefined) throw new EtcdError('UNKNOWN', NO_LEADER);
    return { header: node.header(rev), kv: keyValueOf(entry) };
  };

  /** Sends the leader, and each one after it, until the client ends the call. */
  const Observe: Streaming<LeaderRequest, LeaderResponse> = call => {
    call.onMessage(({ name }) => {
      observe(name, call).catch(error => call.end(errorFrom(error)));
    });
  };

  async function observe(name: Buffer, call: StreamCall<LeaderRequest, LeaderResponse>): Promise<void> {
    const queue = queueOf(name);
    for (;;) {
      const { rev, entry } = await queue.first(detached(call));
      const events = new KeyEvents(node, call);
      try {
        if (entry === undefined) {
          await events.follow({ prefix: queue.prefix }, rev + 1);
          while ((await events.next()).type !== 'set');
          continue;
        }
        call.send({ header: node.header(rev), kv: keyValueOf(entry) });
        await events.follow({ key: entry.key }, rev + 1);
        for (let news = await events.next(); news.type === 'set'; news = await events.next()) {
          if (call.isFull) await new Promise<void>(resolve => call.onRoom(resolve));
          call.send({ header: node.header(news.mod), kv: keyValueOf(news) });
        }
      } finally {
        events.end();
      }
    }
  }

  return { Campaign, Proclaim, Leader, Observe, Resign };
}
