import type { Success } from '../wire/reply.ts';
import type { Account } from './ledger.ts';

const sharedReplies = new WeakMap<object, SharedReply>();

/** Undefined unless this very outcome is the reply to several reads. */
export function sharedReplyOf(outcome: object): SharedReply | undefined {
  return sharedReplies.get(outcome);
}

/**
 * The reply to equal reads, with its encoding in each protocol that has sent it. Its readers differ only in their ids
 * and in `rev`, so an encoding has the fields after those.
 */
export class SharedReply {
  readonly #encodings = new Map<string, Buffer>();
  #outcome: Success;
  /** Undefined once the encodings are released. A reader that gets its reply later encodes it alone. */
  #account: Account | undefined;

  constructor(outcome: Success, account: Account) {
    this.#outcome = outcome;
    this.#account = account;
    sharedReplies.set(outcome, this);
  }

  /** The outcome for a read at this revision of the store. */
  at(rev: number): Success {
    if (rev !== this.#outcome.rev) {
      this.#outcome = { ...this.#outcome, rev };
      sharedReplies.set(this.#outcome, this);
    }
    return this.#outcome;
  }

  encodeOnce(encoding: string, encode: () => Buffer): Buffer {
    const known = this.#encodings.get(encoding);
    if (known !== undefined) return known;
    const bytes = encode();
    if (this.#account?.reserve(bytes.length)) this.#encodings.set(encoding, bytes);
    return bytes;
  }

  release(): void {
    for (const { length } of this.#encodings.values()) this.#account?.release(length);
    this.#encodings.clear();
    this.#account = undefined;
  }
}
