import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import type { Call, EtcdNode, StreamCall, StreamingMethod, UnaryMethod } from './call.ts';
import { decodeKey, type Entry, keyValueOf } from './entries.ts';
import { EtcdError, errorFromThrown } from './errors.ts';
import { KeyEvents } from './key-events.ts';
import { WaitQueue } from './queue.ts';
import type { Bytes, Int64, KeyValue, WithHeader } from './schema.ts';

const NOT_LEADER = 'election: not leader';
const NO_LEADER = 'election: no leader';

/** Identifies a won campaign. `rev` is the create revision of `key`. */
export interface LeaderKey<Key extends Bytes = Bytes> {
  readonly name: Key;
  readonly key: Key;
  readonly rev: Int64;
  readonly lease: Int64;
}

type LeaderRequest = { name: Buffer };
type LeaderResponse = WithHeader<{ kv: KeyValue }>;
type ObserveCall = StreamCall<LeaderRequest, LeaderResponse>;
type SentLeader = Partial<Pick<Entry, 'key' | 'mod'>>;

type ElectionService = {
  Campaign: UnaryMethod<{ name: Buffer; lease: Int64; value: Buffer }, WithHeader<{ leader: LeaderKey }>>;
  Proclaim: UnaryMethod<{ leader: LeaderKey<Buffer> | null; value: Buffer }, WithHeader>;
  Resign: UnaryMethod<{ leader: LeaderKey<Buffer> | null }, WithHeader>;
  Leader: UnaryMethod<LeaderRequest, LeaderResponse>;
  Observe: StreamingMethod<LeaderRequest, LeaderResponse>;
};

/** etcd's Election service. The leader is first in the election's queue, and its key holds the proclaimed value. */
export function createElectionService(node: EtcdNode): ElectionService {
  const queueOf = (name: Buffer) => new WaitQueue(node, decodeKey(name), NOT_LEADER);

  /** Sets or removes the leader's key, provided that it still has the create revision from its campaign. */
  async function writeLeaderKey(
    leader: LeaderKey<Buffer> | null,
    op: 'set' | 'remove',
    value: string,
    call: Call,
  ) {
    if (leader === null) throw new EtcdError('UNKNOWN', '"leader" field must be provided');
    const key = decodeKey(leader.key);
    const { rev, succeeded } = await node.send(
      {
        op: 'txn',
        if: [{ key, create: Number(leader.rev) }],
        then: [op === 'set' ? { op, key, value, keep: 'lease' } : { op, key }],
      },
      call,
    );
    return { header: node.header(rev), isLeader: succeeded };
  }

  async function observe(name: Buffer, call: ObserveCall): Promise<void> {
    const queue = queueOf(name);
    const lastSent: SentLeader = {};
    for (;;) {
      const { rev, key } = await sendLeader(queue, call, lastSent);
      const events = new KeyEvents(node, call, call);
      try {
        await events.watch(key === undefined ? { prefix: queue.prefix } : { key }, rev + 1);
        if (key === undefined) while ((await events.next()).type === 'remove');
        else while (await sendProclamation(events, call, lastSent));
      } finally {
        events.close();
      }
    }
  }

  // These two steps are functions of their own, so that `observe` keeps no value alive while it waits.

  /** Sends the current leader, if there is one and the observer does not know its value, and resolves with its key. */
  async function sendLeader(
    queue: WaitQueue,
    call: ObserveCall,
    lastSent: SentLeader,
  ): Promise<{ rev: number; key: string | undefined }> {
    const { rev, entry } = await queue.first(call);
    if (entry !== undefined && (entry.key !== lastSent.key || entry.mod !== lastSent.mod))
      send(call, rev, entry, lastSent);
    return { rev, key: entry?.key };
  }

  /** Sends the leader's next value. Resolves with false if its key is removed instead, or may have been. */
  async function sendProclamation(
    events: KeyEvents,
    call: ObserveCall,
    lastSent: SentLeader,
  ): Promise<boolean> {
    const event = await events.next({ willSendValue: true });
    if (event.type === 'set') send(call, event.mod, event, lastSent);
    return event.type === 'set';
  }

  function send(call: ObserveCall, rev: number, entry: Entry, lastSent: SentLeader): void {
    Object.assign(lastSent, { key: entry.key, mod: entry.mod });
    call.send({ header: node.header(rev), kv: keyValueOf(entry) });
  }

  return {
    Campaign: async ({ name, lease, value }, call) => {
      const queueEntry = await queueOf(name).enter(lease, encodeBinaryValue(value), call);
      const leader = { name, key: queueEntry.key, rev: queueEntry.create, lease: queueEntry.lease };
      return { header: node.header(queueEntry.rev), leader };
    },

    Proclaim: async ({ leader, value }, call) => {
      const { header, isLeader } = await writeLeaderKey(leader, 'set', encodeBinaryValue(value), call);
      if (!isLeader) throw new EtcdError('UNKNOWN', NOT_LEADER);
      return { header };
    },

    Resign: async ({ leader }, call) => {
      const { header } = await writeLeaderKey(leader, 'remove', '', call);
      return { header };
    },

    Leader: async ({ name }, call) => {
      const { rev, entry } = await queueOf(name).first(call);
      if (entry === undefined) throw new EtcdError('UNKNOWN', NO_LEADER);
      return { header: node.header(rev), kv: keyValueOf(entry) };
    },

    /** Streams the current leader and every later one, until the client ends the call. */
    Observe: call => {
      call.onMessage(({ name }) => {
        call.onMessage(() => {}); // the method takes a single request
        observe(name, call).catch(error => call.end(errorFromThrown(error)));
      });
    },
  };
}
