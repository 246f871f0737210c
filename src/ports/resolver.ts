import type { LookupAddress, lookup } from 'node:dns';
import type { LookupFunction } from 'node:net';
import type { Clock, Timer } from './clock.ts';

/** If a lookup takes longer than this, the addresses from the last successful lookup are used in the meantime. */
const SLOW_LOOKUP_MS = 250;

type Addresses = readonly [LookupAddress, ...LookupAddress[]];
type Network = { readonly lookup: typeof lookup };

/** What a resolver needs of a `Platform`. */
interface Host {
  readonly clock: Clock;
  readonly network: Network;
  readonly resolver?: Resolver;
}

interface Answer {
  readonly addresses: Addresses;
  /** Until this time, the addresses are used without a new lookup. */
  readonly freshUntil: number;
}

interface PendingLookup {
  readonly result: Promise<Addresses>;
  /** Like `result`, but resolves with the last good answer, if there is one, after `SLOW_LOOKUP_MS`. */
  readonly promptResult: Promise<Addresses>;
}

/**
 * Resolves the host names of a process, for peers, gRPC and clients alike. It uses the system's lookup, so that hosts
 * files and search domains work.
 *
 * libuv runs at most two lookups at once, and cannot cancel them. If each connection attempt started its own lookup,
 * one slow name would soon delay all other names without limit. So each name has at most one lookup in flight, which
 * continues even if the attempts that wait for it give up.
 *
 * If a lookup is slow, or fails for a temporary reason, the last good answer is used. An outdated address is safe,
 * because a node or a client that knows its cluster checks who has answered.
 */
export class Resolver {
  static readonly #byNetwork = new WeakMap<Network, Resolver>();
  readonly #lookups: Lookups;
  /** Set only by `forNewClient`: the names for which this resolver has already waited for a lookup. */
  readonly #awaitedNames: Set<string> | undefined;

  private constructor(lookups: Lookups, awaitedNames?: Set<string>) {
    this.#lookups = lookups;
    this.#awaitedNames = awaitedNames;
  }

  static of(host: Host): Resolver {
    if (host.resolver !== undefined) return host.resolver;
    return Resolver.#byNetwork.getOrInsertComputed(host.network, () => new Resolver(new Lookups(host)));
  }

  /**
   * Returns a resolver that waits for one lookup of each name, however long that takes. An address that was cached for
   * an earlier client may lead to another cluster by now, and a new client has no cluster id with which to notice that.
   */
  forNewClient(): Resolver {
    return new Resolver(this.#lookups, new Set());
  }

  async resolve(name: string): Promise<Addresses> {
    if (this.#awaitedNames?.has(name) !== false) return this.#lookups.promptAnswer(name);
    const addresses = await this.#lookups.nextAnswer(name);
    this.#awaitedNames.add(name);
    return addresses;
  }

  /** The `lookup` option of a socket. */
  readonly lookup: LookupFunction = (name, { all }, done) => {
    this.resolve(name).then(
      found => (all ? done(null, [...found]) : done(null, found[0].address, found[0].family)),
      error => done(error, []),
    );
  };
}

/** The lookups that a process has in flight, and its last good answers. */
class Lookups {
  readonly #host: Host;
  readonly #answers = new Map<string, Answer>();
  readonly #pending = new Map<string, PendingLookup>();

  constructor(host: Host) {
    this.#host = host;
  }

  /** Resolves a name. If the lookup is slow or fails temporarily, returns the last good answer. */
  promptAnswer(name: string): Promise<Addresses> {
    const last = this.#answers.get(name);
    if (last !== undefined && this.#host.clock.now() < last.freshUntil)
      return Promise.resolve(last.addresses);
    return (this.#pending.get(name) ?? this.#startLookup(name)).promptResult;
  }

  /**
   * Resolves a name, and waits for the lookup even if it is slow. Returns the last good answer only after a temporary
   * failure.
   */
  nextAnswer(name: string): Promise<Addresses> {
    return (this.#pending.get(name) ?? this.#startLookup(name)).result;
  }

  #startLookup(name: string): PendingLookup {
    const last = this.#answers.get(name);
    let timer: Timer | undefined;
    const result = this.#refresh(name).finally(() => {
      timer?.stop();
      this.#pending.delete(name);
    });
    const promptResult = new Promise<Addresses>((resolve, reject) => {
      timer = last && this.#host.clock.after(SLOW_LOOKUP_MS, () => resolve(last.addresses));
      result.then(resolve, reject);
    });
    promptResult.catch(() => {}); // all callers may be waiting for `result`
    const lookup = { result, promptResult };
    this.#pending.set(name, lookup);
    return lookup;
  }

  async #refresh(name: string): Promise<Addresses> {
    const { clock, network } = this.#host;
    const startedAt = clock.now();
    try {
      const addresses = await lookUpAll(network, name);
      // Cache the answer of a slow lookup for as long as the lookup took. Otherwise a short command could start a
      // second slow lookup, and Node.js would wait for that before it exits.
      const elapsedMs = clock.now() - startedAt;
      const freshUntil = elapsedMs < SLOW_LOOKUP_MS ? 0 : clock.now() + elapsedMs;
      this.#answers.set(name, { addresses, freshUntil });
      return addresses;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOTFOUND') this.#answers.delete(name);
      const last = this.#answers.get(name);
      if (last === undefined) throw error;
      return last.addresses;
    }
  }
}

function lookUpAll(network: Network, name: string): Promise<Addresses> {
  // Like `net.connect`, skip an IP family that this machine lacks. But a node may listen on either address of localhost.
  const wantsAllFamilies = process.platform === 'win32' || name === 'localhost';
  const hints = wantsAllFamilies ? 0 : process.getBuiltinModule('node:dns').ADDRCONFIG;
  return new Promise((resolve, reject) =>
    network.lookup(name, { all: true, hints }, (error, found) => {
      const [first, ...others] = error ? [] : found;
      if (first !== undefined) resolve([first, ...others]);
      else reject(error ?? Object.assign(new Error(`${name} has no address`), { code: 'ENOTFOUND' }));
    }),
  );
}
