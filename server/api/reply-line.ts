import type { RequestId } from '../../src/wire/reply.ts';
import { encodeReply, type Outcome, type Success } from '../../src/wire/reply.ts';
import { bytesOfLine } from '../memory/off-heap-text.ts';
import { type SharedReply, sharedReplyOf } from '../memory/shared-reply.ts';
import type { SplitLine } from '../net/output.ts';

export type ReplyLine = string | SplitLine;

/** A reply of this many characters does not wait on the heap. */
const MIN_LONG_REPLY_LENGTH = 32_768;

/** Like `encodeReply`, but the replies to identical reads reuse one encoding of everything after `id` and `rev`. */
export function encodeReplyLine(id: RequestId | undefined, outcome: Outcome): ReplyLine {
  const shared = sharedReplyOf(outcome);
  if (shared !== undefined) return new SharedLine(id, outcome as Success, shared);
  const text = encodeReply(id, outcome);
  return text.length < MIN_LONG_REPLY_LENGTH ? text : lineOf(bytesOfLine(text));
}

function lineOf(tail: Buffer): SplitLine {
  return { head: '', tail };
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
    return this.#shared.encodeOnce('line', () => {
      const outcome = this.#outcome;
      const line = bytesOfLine(encodeReply(this.#id, outcome));
      return line.subarray(Buffer.byteLength(this.head));
    });
  }
}
