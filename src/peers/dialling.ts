import type { LookupFunction, Socket } from 'node:net';
import type { Network } from '../ports/platform.ts';
import { parseAddress } from '../wire/address.ts';

/**
 * Heartbeats use a separate connection, so the main one needs TCP keep-alives, or a firewall may drop it while idle.
 */
const SOCKET_OPTIONS = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 15_000 } as const;

/**
 * Rotates through the addresses of a host name, which may have one per IP family, or one per node as with a headless
 * service in Kubernetes. Without rotation, an address that accepts connections but never responds would be retried
 * forever.
 */
export class AddressRotation {
  readonly #resolve: Network['lookup'];
  #index = 0;
  #count = 1;

  constructor(resolve: Network['lookup']) {
    this.#resolve = resolve;
  }

  /** How many addresses the last lookup found. */
  get count(): number {
    return this.#count;
  }

  /** The `lookup` option of a socket. */
  readonly lookup: LookupFunction = (name, options, done) => {
    this.#resolve(name, { ...options, all: true }, (error, addresses) => {
      const selected = addresses?.[this.#index % addresses.length];
      if (error !== null || selected === undefined) {
        done(error ?? Object.assign(new Error(`${name} has no address`), { code: 'ENOTFOUND' }), []);
        return;
      }
      this.#count = addresses.length;
      if (options.all) done(null, [selected]);
      else done(null, selected.address, selected.family);
    });
  };

  /** Makes the next attempt use the next address. */
  advance(): void {
    this.#index += 1;
  }
}

/**
 * Why a connection ended.
 *
 * - `refused`: nothing listens at the peer's address.
 * - `unavailable`: the attempt failed at once, but the peer may be up. For example, its proxy is down.
 * - `unresolved`: the lookup of the peer's host name failed.
 * - `rejected`: one side rejects the other.
 */
export type BreakCode = 'refused' | 'unavailable' | 'unresolved' | 'rejected' | 'lost';

/** The response of an HTTP proxy that could not connect to the target. */
const BAD_GATEWAY_STATUS = 502;

class ProxyError extends Error {
  readonly status: number | undefined;

  constructor(status: number | undefined) {
    super(`the proxy responded with status ${status}`);
    this.status = status;
  }
}

/** Classifies an error of `connectToNode`. If the proxy itself refuses the connection, the node may still be up. */
export function breakCodeOf(error: NodeJS.ErrnoException, proxy: URL | undefined): BreakCode {
  if (error instanceof ProxyError && error.status === BAD_GATEWAY_STATUS) return 'refused';
  if (error.syscall === 'getaddrinfo') return 'unresolved';
  if (error.code !== 'ECONNREFUSED') return 'lost';
  return proxy === undefined ? 'refused' : 'unavailable';
}

/** A socket, or a tunnel that is being opened. */
export interface PendingConnection {
  destroy(error?: Error): unknown;
}

interface Route {
  readonly network: Network;
  readonly lookup: LookupFunction;
  /** An HTTP proxy, as `http://ID@host:port`. It looks up host names itself. */
  readonly proxy: URL | undefined;
}

export function connectToNode(
  address: string,
  { network, lookup, proxy }: Route,
  onOpen: (socket: Socket) => void,
  onError: (error: Error) => void,
): PendingConnection {
  if (proxy !== undefined) return openTunnel(network, proxy, address, onOpen, onError);
  const socket = network.connect({ ...parseAddress(address), lookup, ...SOCKET_OPTIONS });
  socket.once('connect', () => onOpen(socket));
  socket.on('error', onError);
  return socket;
}

/** Opens a CONNECT tunnel through an HTTP proxy (RFC 9110 §9.3.6), authenticating as the user in the proxy URL. */
function openTunnel(
  network: Network,
  proxy: URL,
  target: string,
  onOpen: (socket: Socket) => void,
  onError: (error: Error) => void,
): PendingConnection {
  const user = Buffer.from(`${decodeURIComponent(proxy.username)}:`).toString('base64');
  // Loaded only here, since a node without a proxy needs no HTTP client.
  const { request } = process.getBuiltinModule('node:http');
  const address = { host: proxy.hostname.replace(/^\[(.*)\]$/, '$1'), port: Number(proxy.port || 80) };
  const connectRequest = request({
    ...address,
    createConnection: () => network.connect({ ...address, ...SOCKET_OPTIONS }),
    method: 'CONNECT',
    path: target,
    headers: { 'proxy-authorization': `Basic ${user}` },
  });
  connectRequest.once('connect', (response, socket: Socket) => {
    socket.on('error', onError);
    if (response.statusCode === 200) {
      onOpen(socket);
      return;
    }
    socket.destroy();
    onError(new ProxyError(response.statusCode));
  });
  connectRequest.on('error', onError);
  connectRequest.end();
  return connectRequest;
}
