import type { Success } from '../../src/wire/reply.ts';
import type { Account } from './ledger.ts';

const sharedReplies = new WeakMap<object, SharedReply>();

/** The cached reply that this outcome object belongs to; undefined if the outcome is not cached. */
export function sharedReplyOf(outcome: object): SharedReply | undefined {
  return sharedReplies.get(outcome);
}

/**
 * A cached reply to identical reads, with its encoding in each protocol that has sent it. The replies differ only in
 * the request id and `rev`, so a cached encoding covers only the fields after those two.
 */
export class SharedReply {
  readonly #encodings = new Map<string, Buffer>();
  #outcome: Success;
  /** Undefined after `release`. From then on, each read encodes the reply itself. */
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
