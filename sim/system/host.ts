import { scryptSync } from 'node:crypto';
import { isIP, type LookupFunction, type Server, type Socket, type TcpNetConnectOpts } from 'node:net';
import { replacePlatform } from '../../client/connection/platform.ts';
import { type Clock, sleep } from '../../src/ports/clock.ts';
import type { Network, Platform } from '../../src/ports/platform.ts';
import type { EventLoop } from '../world/event-loop.ts';
import { NameLookups } from './name-lookups.ts';
import { type Endpoint, SimListener, type SimNetwork } from './network.ts';
import { SimSocket } from './socket.ts';

/** What scrypt takes on a real machine, for each unit of N × r × p. The production cost comes to 0.2 s. */
const SCRYPT_MS_PER_UNIT = 0.0003;
/** The hashes of a simulation are computed with at most this N, and with p = 1, since it hashes many passwords. */
const MAX_SCRYPT_N = 1_024;

/** A simulated process, which is the platform of a node, a client or a test. */
export class SimHost implements Platform, Endpoint {
  readonly name: string;
  readonly ip: string;
  readonly loop: EventLoop;
  readonly clock: Clock;
  readonly network: Network;
  readonly random: () => number;
  /** How many passwords this process has hashed. */
  hashCount = 0;
  readonly #network: SimNetwork;
  readonly #lookup: LookupFunction;

  constructor(
    { name, ip, loop }: Endpoint,
    network: SimNetwork,
    { clock, random }: Pick<Platform, 'clock' | 'random'>,
  ) {
    this.name = name;
    this.ip = ip;
    this.loop = loop;
    this.clock = clock;
    this.random = random;
    this.#network = network;
    this.#lookup = new NameLookups(network, loop).lookup;
    // The casts are for the members that nobody uses, such as those for Unix sockets.
    this.network = {
      connect: (options, onConnect) => this.#connect(options, onConnect) as unknown as Socket,
      createServer: (options, onConnection) => {
        const listener = new SimListener(network, this, options) as unknown as Server;
        return onConnection === undefined ? listener : listener.on('connection', onConnection);
      },
      lookup: this.#lookup as Network['lookup'],
    };
  }

  readonly processName = (): string => this.name;

  readonly scrypt: Platform['scrypt'] = async (password, salt, length, { N = 1, r = 1, p = 1 }) => {
    this.hashCount += 1;
    await sleep(this.clock, N * r * p * SCRYPT_MS_PER_UNIT);
    return scryptSync(password, salt, length, { N: Math.min(N, MAX_SCRYPT_N), r, p: 1 });
  };

  /** Calls `create`, so that the clients that it creates live in this process. */
  adopt<T>(create: () => T): T {
    const previous = replacePlatform(this);
    try {
      return create();
    } finally {
      replacePlatform(previous);
    }
  }

  freePort(): number {
    return this.#network.freePort();
  }

  /** Like SIGSTOP, or synchronous work that blocks the event loop. */
  pause(): void {
    this.loop.pause();
  }

  resume(): void {
    this.loop.resume();
  }

  /** Like `kill -9`: no callback runs again, and the kernel closes the sockets. */
  kill(): void {
    this.loop.end();
    this.#network.release(this);
  }

  #connect(options: TcpNetConnectOpts, onConnect: (() => void) | undefined): SimSocket {
    const { host = 'localhost', port, lookup = this.#lookup, allowHalfOpen } = options;
    const socket = new SimSocket(this.loop, allowHalfOpen);
    if (onConnect !== undefined) socket.once('connect', onConnect);
    if (isIP(host) !== 0) this.#network.connect(this, socket, host, port);
    else
      lookup(host, {}, (error, ip) => {
        socket.emit('lookup', error, ip);
        if (error === null) this.#network.connect(this, socket, String(ip), port);
        else socket.destroy(error);
      });
    return socket;
  }
}
