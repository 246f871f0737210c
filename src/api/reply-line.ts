import { type SharedReply, sharedReplyOf } from '../memory/shared-reply.ts';
import type { SplitLine } from '../net/output.ts';
import type { RequestId } from '../wire/ops.ts';
import { encodeReply, type Outcome, type Success } from '../wire/reply.ts';

export type ReplyLine = string | SplitLine;

/** Like `encodeReply`, but the replies to identical reads reuse one encoding of everything after `id` and `rev`. */
export function encodeReplyLine(id: RequestId | undefined, outcome: Outcome): ReplyLine {
  const shared = sharedReplyOf(outcome);
  return shared === undefined ? encodeReply(id, outcome) : new SharedLine(id, outcome as Success, shared);
}

class SharedLine implements SplitLine {
  /** The part that differs for each client: the JSON up to `rev`, without the closing brace. */
  readonly head: string;
  readonly #id: RequestId | undefined;
  readonly #outcome: Success;
  readonly #shared: SharedReply;

  constructor(id: RequestId | undefined, outcome: Success, shared: SharedReply) {
    this.head = encodeReply(id, { ok: true, rev: outcome.rev }).slice(0, -1);
    this.#id = id;
    this.#outcome = outcome;
    this.#shared = shared;
  }

  get tail(): Buffer {
    return this.#shared.encodeOnce('line', () => Buffer.from(`${this.toString().slice(this.head.length)}\n`));
  }

  toString(): string {
    return encodeReply(this.#id, this.#outcome);
  }
}
