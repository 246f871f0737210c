import type { ScryptOptions } from 'node:crypto';
import type dns from 'node:dns';
import {
  connect,
  createServer,
  type Server,
  type ServerOpts,
  type Socket,
  type TcpNetConnectOpts,
} from 'node:net';
import { hostname } from 'node:os';
import type { Clock } from './clock.ts';
import type { Resolver } from './resolver.ts';
import { systemClock } from './system-clock.ts';

/** TCP and DNS, with the interfaces of `node:net` and `node:dns`. */
export interface Network {
  connect(options: TcpNetConnectOpts, onConnect?: () => void): Socket;
  createServer(options: ServerOpts, onConnection?: (socket: Socket) => void): Server;
  readonly lookup: typeof dns.lookup;
  /** Whether a server accepts only one connection per event-loop iteration, as since libuv 1.45. */
  readonly acceptsSingly?: boolean;
}

/**
 * All sources of nondeterminism in a node or a client, apart from its files. The simulator has the other implementation
 * (sim/system/host.ts), and `npm run check` keeps the node and the client from bypassing it.
 */
export interface Platform {
  readonly clock: Clock;
  readonly network: Network;
  /** A client has its own. Default: that of the process (see `Resolver.of`). */
  readonly resolver?: Resolver;
  /** Identifies this process to people, for example as the holder of a lock. */
  processName(): string;
  /** A number in [0, 1), for jitter, unique names and choosing among equals. Never use it for secrets. */
  readonly random: () => number;
  /** Derives a key from a password. The real one takes long on purpose, and runs on the thread pool. */
  scrypt(password: string, salt: Buffer, length: number, options: ScryptOptions): Promise<Buffer>;
}

const RANDOM_STEPS = 2 ** 47;

export const systemPlatform: Platform = {
  clock: systemClock,
  network: {
    connect,
    createServer,
    acceptsSingly: true,
    // Loaded only for host names, to keep the start of the CLI fast.
    get lookup() {
      return process.getBuiltinModule('node:dns').lookup;
    },
  },
  processName: () => `${hostname()} ${process.pid}`,
  // Not `Math.random`, which applications seed or stub. `node:crypto` is loaded lazily, to keep the start of the CLI fast.
  random: () => process.getBuiltinModule('node:crypto').randomInt(RANDOM_STEPS) / RANDOM_STEPS,
  scrypt: (password, salt, length, options) =>
    new Promise((resolve, reject) => {
      const { scrypt } = process.getBuiltinModule('node:crypto');
      scrypt(password, salt, length, options, (error, key) =>
        error === null ? resolve(key) : reject(error),
      );
    }),
};
