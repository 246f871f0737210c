import { type Clock, sleep } from '../../src/ports/clock.ts';

/** Longer values are not read speculatively, because the reader must repeat the value in a condition. */
const MAX_SPECULATED_VALUE_CHARS = 1_024;

/** The value of a key if a transaction commits; null if absent, and undefined if unknown. */
type ExpectedValue = string | null | undefined;

/** A chain of transactions that each read one key from their predecessor. Only the first reads from the store. */
interface Chain {
  last: Promise<ExpectedValue>;
}

/**
 * Speculative reads: a transaction that has conflicted reads the values that another transaction of this client has
 * sent, without waiting for that transaction to commit. Contending transactions are thus pipelined in a chain, instead
 * of committing one per round trip. Each transaction is conditional on the values that it read, so if one fails, all
 * its successors fail and are retried.
 */
export class Speculation {
  readonly #chains = new Map<string, Chain>();

  /**
   * Starts an attempt. It joins the chains of all `keys` (the last attempt's read set) at once, so that any two
   * transactions have the same order at every key and cannot deadlock. The wait for a predecessor is bounded.
   */
  startAttempt(clock: Clock, keys: Iterable<string>, timeoutMs: number): SpeculativeReads {
    return new SpeculativeReads(clock, this.#chains, keys, timeoutMs);
  }
}

/** An attempt's position in the chain of a key. */
interface ChainLink {
  readonly chain: Chain;
  /** The key's value after the preceding transaction; undefined for the first transaction in the chain. */
  readonly before: Promise<ExpectedValue> | undefined;
  readonly own: Promise<ExpectedValue>;
  readonly pass: (value: ExpectedValue) => void;
}

export class SpeculativeReads {
  readonly #clock: Clock;
  readonly #chains: Map<string, Chain>;
  readonly #timeoutMs: number;
  readonly #links = new Map<string, ChainLink>();
  #hasSpeculated = false;

  constructor(clock: Clock, chains: Map<string, Chain>, keys: Iterable<string>, timeoutMs: number) {
    this.#clock = clock;
    this.#chains = chains;
    this.#timeoutMs = timeoutMs;
    for (const key of keys) this.#joinChain(key);
  }

  /** Whether a value came from a transaction that may still fail. */
  get hasSpeculated(): boolean {
    return this.#hasSpeculated;
  }

  /** The key's value after the preceding transaction; undefined if it must be read from the store. */
  async read(key: string): Promise<ExpectedValue> {
    const { before } = this.#links.get(key) ?? this.#joinChain(key);
    if (before === undefined) return undefined;
    const timerController = new AbortController();
    const value = await Promise.race([before, sleep(this.#clock, this.#timeoutMs, timerController.signal)]);
    timerController.abort(); // or its timer would keep the program running
    if (value === undefined) return undefined;
    this.#hasSpeculated = true;
    return value;
  }

  #joinChain(key: string): ChainLink {
    const { promise: valueAfterAttempt, resolve: pass } = Promise.withResolvers<ExpectedValue>();
    const existing = this.#chains.get(key);
    const link = {
      chain: existing ?? { last: valueAfterAttempt },
      before: existing?.last,
      own: valueAfterAttempt,
      pass,
    };
    link.chain.last = valueAfterAttempt;
    this.#chains.set(key, link.chain);
    this.#links.set(key, link);
    return link;
  }

  /** Called once the commit is sent. Gives each successor the value that `valueAfter` returns for its key. */
  publishValues(valueAfter: (key: string) => ExpectedValue): void {
    for (const [key, { pass }] of this.#links) {
      const value = valueAfter(key);
      pass((value?.length ?? 0) > MAX_SPECULATED_VALUE_CHARS ? undefined : value);
    }
  }

  /**
   * Ends the attempt. If it failed, its chains are dropped, because its successors read values that will never commit.
   */
  end(isCommitted: boolean): void {
    for (const [key, { chain, own, pass }] of this.#links) {
      pass(undefined); // unblocks successors; has no effect after `publishValues`
      const isChainFinished = !isCommitted || chain.last === own;
      if (isChainFinished && this.#chains.get(key) === chain) this.#chains.delete(key);
    }
  }
}
