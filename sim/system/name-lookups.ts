import { isIP, type LookupFunction } from 'node:net';
import type { EventLoop } from '../world/event-loop.ts';
import type { SimNetwork } from './network.ts';
import { socketError } from './socket.ts';

/** libuv gives lookups half of its four threads. */
const CONCURRENT_LOOKUPS = 2;

/** The `dns.lookup` of one process. As in libuv, lookups wait for a thread, and cannot be cancelled. */
export class NameLookups {
  readonly #network: SimNetwork;
  readonly #loop: EventLoop;
  readonly #waiting: Parameters<LookupFunction>[] = [];
  #running = 0;

  constructor(network: SimNetwork, loop: EventLoop) {
    this.#network = network;
    this.#loop = loop;
  }

  readonly lookup: LookupFunction = (...request) => {
    if (this.#running < CONCURRENT_LOOKUPS) this.#run(...request);
    else this.#waiting.push(request);
  };

  readonly #run: LookupFunction = (name, options, done) => {
    const addresses = isIP(name) === 0 ? (this.#network.names.get(name) ?? []) : [name];
    const found = addresses.map(address => ({ address, family: isIP(address) }));
    const [first] = found;
    const fault = this.#network.lookupFaults.get(name);
    const finish = (): void => {
      this.#running -= 1;
      const next = this.#waiting.shift();
      if (next !== undefined) this.#run(...next);
      if (fault?.fails) done(socketError('getaddrinfo', 'EAI_AGAIN', name), []);
      else if (first === undefined) done(socketError('getaddrinfo', 'ENOTFOUND', name), []);
      else if (options.all) done(null, found);
      else done(null, first.address, first.family);
    };
    this.#running += 1;
    if (fault === undefined) this.#loop.poll(finish);
    else this.#loop.clock.after(fault.delayMs, finish);
  };
}
