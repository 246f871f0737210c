import { sleep } from './context.ts';

/** The longest value that is passed on, in characters. The next transaction repeats it in a condition. */
const MAX_SPECULATED_VALUE_CHARS = 1_024;

/** The value that a key has if a transaction succeeds; null if it is absent then, and undefined if nobody can say. */
type ExpectedValue = string | null | undefined;

/** Transactions that read one key, each of them from the one before. Only the first has asked the store. */
interface Chain {
  last: Promise<ExpectedValue>;
}

/**
 * Speculative reads: a transaction that has collided reads what another transaction of this client has sent, and does not
 * wait until it is committed. So all that collide reach the nodes together, in one chain, and not one in each round trip.
 * Every transaction has the condition that its keys have the values that it has read. If one in a chain fails, all behind it
 * fail as well, and are tried again.
 */
export class Speculation {
  readonly #chains = new Map<string, Chain>();

  /**
   * For one run of a transaction. It takes its place at all `keys` that the last run has read, at once: so of two transactions
   * the same one comes first at each key, and they never wait for each other. `patience` is how many milliseconds it waits
   * for the one before it.
   */
  startAttempt(keys: Iterable<string>, timeoutMs: number): SpeculativeReads {
    return new SpeculativeReads(this.#chains, keys, timeoutMs);
  }
}

/** The place of one run of a transaction in the chain of a key. */
interface ChainLink {
  readonly chain: Chain;
  /** What the one before leaves behind; undefined for the first. */
  readonly before: Promise<ExpectedValue> | undefined;
  readonly own: Promise<ExpectedValue>;
  readonly pass: (value: ExpectedValue) => void;
}

export class SpeculativeReads {
  readonly #chains: Map<string, Chain>;
  readonly #timeoutMs: number;
  readonly #links = new Map<string, ChainLink>();
  #hasSpeculated = false;

  constructor(chains: Map<string, Chain>, keys: Iterable<string>, timeoutMs: number) {
    this.#chains = chains;
    this.#timeoutMs = timeoutMs;
    for (const key of keys) this.#joinChain(key);
  }

  /** Whether a value came from a transaction that may still fail. */
  get hasSpeculated(): boolean {
    return this.#hasSpeculated;
  }

  /** The value from the transaction before; undefined if the store must be asked. */
  async read(key: string): Promise<ExpectedValue> {
    const { before } = this.#links.get(key) ?? this.#joinChain(key);
    if (before === undefined) return undefined;
    const timerController = new AbortController();
    const value = await Promise.race([before, sleep(this.#timeoutMs, timerController.signal)]);
    timerController.abort(); // or its timer would keep the program running
    if (value === undefined) return undefined;
    this.#hasSpeculated = true;
    return value;
  }

  #joinChain(key: string): ChainLink {
    let pass: ChainLink['pass'] = () => {};
    const own = new Promise<ExpectedValue>(resolve => {
      pass = resolve;
    });
    const existing = this.#chains.get(key);
    const link = { chain: existing ?? { last: own }, before: existing?.last, own, pass };
    link.chain.last = own;
    this.#chains.set(key, link.chain);
    this.#links.set(key, link);
    return link;
  }

  /** The transaction is sent: the next ones can read from it. `valueAfter` gives the value of a key after it. */
  publishValues(valueAfter: (key: string) => ExpectedValue): void {
    for (const [key, { pass }] of this.#links) {
      const value = valueAfter(key);
      pass((value?.length ?? 0) > MAX_SPECULATED_VALUE_CHARS ? undefined : value);
    }
  }

  /** The run is over. If it has failed, its chains end: what the ones behind it have read will not be there. */
  end(isCommitted: boolean): void {
    for (const [key, { chain, own, pass }] of this.#links) {
      pass(undefined); // without effect if it was sent
      const isChainFinished = !isCommitted || chain.last === own;
      if (isChainFinished && this.#chains.get(key) === chain) this.#chains.delete(key);
    }
  }
}
