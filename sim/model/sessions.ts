import type { ExpectedReply } from './replies.ts';

const MAX_REPLIES = 1_024;
const MAX_REPLY_CHARACTERS = 8_388_608;
/** An upper bound for the part of a reply that the model does not know, such as the message of an error. */
const MAX_UNMODELLED_CHARS = 1_000;

/** The fields that leases and sessions share. */
export interface Expiring {
  readonly ttl: number;
  /** The id of the user who created the lease or session. */
  readonly owner: number | undefined;
  /** The last renewal, in cluster time and in the simulation's drift-free time. */
  renewedAt: number;
  trulyRenewedAt: number;
  /** Set for a lease that was granted implicitly by a write with a TTL. */
  readonly isImplicit?: boolean;
}

interface CachedReply {
  /** The request without the fields that may differ in a retry. */
  readonly payload: string;
  readonly characters: number;
  reply: ExpectedReply;
}

/** The replies that a client session has cached, by `seq`. */
export class ReplyCache {
  readonly replies = new Map<number, CachedReply>();
  /** The replies up to and including this `seq` have been evicted. */
  floor = 0;

  evictThrough(seq: number): void {
    if (seq <= this.floor) return;
    this.floor = seq;
    for (const cached of this.replies.keys()) if (cached <= seq) this.replies.delete(cached);
  }

  /** Returns the reply to a repeated `seq`, or undefined if the `seq` is new. */
  replay(seq: number, payloads: readonly string[]): ExpectedReply | undefined {
    const cached = this.replies.get(seq);
    if (cached === undefined) return seq <= this.floor ? { code: 'SESSION_EXPIRED', fields: {} } : undefined;
    return payloads.includes(cached.payload)
      ? cached.reply
      : { code: 'BAD_REQUEST', fields: { field: 'seq' } };
  }

  add(seq: number, payload: string, reply: ExpectedReply): void {
    const characters = JSON.stringify(reply.fields).length + MAX_UNMODELLED_CHARS;
    this.replies.set(seq, { payload, characters, reply });
    if (this.replies.size > MAX_REPLIES) this.evictThrough(Math.min(...this.replies.keys()));
    let total = 0;
    for (const cached of this.replies.values()) total += cached.characters;
    if (total <= MAX_REPLY_CHARACTERS) return;
    // Eviction depends on the length of error messages, which the model does not know, so any reply may be evicted.
    for (const cached of this.replies.values()) cached.reply = allowingEviction(cached.reply);
  }
}

/**
 * Also accepts SESSION_EXPIRED with `done`, which means that the write was applied but its cached reply was evicted.
 */
function allowingEviction(reply: ExpectedReply): ExpectedReply {
  if (reply.code !== undefined) return reply;
  return {
    ...reply,
    alternative: { code: 'SESSION_EXPIRED', fields: { done: true, rev: reply.fields.rev } },
  };
}
