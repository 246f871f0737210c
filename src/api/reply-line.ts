import { makeRoom } from '../document/heap-room.ts';
import { bytesOfLine, encodeJsonLine } from '../memory/off-heap-text.ts';
import { type SharedReply, sharedReplyOf } from '../memory/shared-reply.ts';
import type { SplitLine } from '../net/output.ts';
import { hasBulkyString, maxJsonBytesOf } from '../wire/json.ts';
import type { RequestId } from '../wire/ops.ts';
import { encodeReply, type Outcome, type Success } from '../wire/reply.ts';

export type ReplyLine = string | SplitLine;

/** A longer reply may exceed the length of a string. It has to fail then, since no client could read it. */
const MAX_PIECED_REPLY_BYTES = 268_435_456;
/** A reply of this many characters does not wait on the heap. */
const MIN_LONG_REPLY_LENGTH = 32_768;
const MAX_BYTES_PER_CHARACTER = 2;

/** Like `encodeReply`, but the replies to identical reads reuse one encoding of everything after `id` and `rev`. */
export function encodeReplyLine(id: RequestId | undefined, outcome: Outcome): ReplyLine {
  const shared = sharedReplyOf(outcome);
  if (shared !== undefined) return new SharedLine(id, outcome as Success, shared);
  if (isEncodedInPieces(outcome)) return lineOf(encodeInPieces(id, outcome));
  const text = encodeReply(id, outcome);
  return text.length < MIN_LONG_REPLY_LENGTH ? text : lineOf(bytesOf(text));
}

function lineOf(tail: Buffer): SplitLine {
  return { head: '', tail };
}

/** With the newline. V8 first copies the text into one piece, and the garbage of a burst of those could fill a short heap. */
function bytesOf(text: string): Buffer {
  if (text.length >= MIN_LONG_REPLY_LENGTH) makeRoom(MAX_BYTES_PER_CHARACTER * text.length);
  return bytesOfLine(text);
}

/** A page of short values is small enough as text. A single large value can take 4 MB in each copy of that text. */
function isEncodedInPieces(outcome: Outcome): boolean {
  return hasBulkyString(outcome) && maxJsonBytesOf(outcome) <= MAX_PIECED_REPLY_BYTES;
}

/** The same as `encodeReply`, with the newline. */
function encodeInPieces(id: RequestId | undefined, { ok, ...fields }: Outcome): Buffer {
  return encodeJsonLine({ id, ok, ...fields });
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
      const line = isEncodedInPieces(outcome)
        ? encodeInPieces(this.#id, outcome)
        : bytesOf(encodeReply(this.#id, outcome));
      return line.subarray(Buffer.byteLength(this.head));
    });
  }
}
