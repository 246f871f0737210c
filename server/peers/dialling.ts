import { isIP, type Socket } from 'node:net';
import type { Platform } from '../../src/ports/platform.ts';
import { Resolver } from '../../src/ports/resolver.ts';
import { formatAddress, parseAddress } from '../../src/wire/address.ts';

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
  readonly #resolver: Resolver | undefined;
  readonly #address: string;
  #index = 0;
  #count = 1;

  /** A proxy looks up host names itself. */
  constructor(address: string, platform: Platform, hasProxy: boolean) {
    this.#address = address;
    this.#resolver = hasProxy || isIP(parseAddress(address).host) !== 0 ? undefined : Resolver.of(platform);
  }

  /** How many addresses the last lookup found. */
  get count(): number {
    return this.#count;
  }

  /** Finds the address for the next attempt. If that needs no lookup, `onFound` is called at once. */
  resolve(onFound: (address: string) => void, onError: (error: Error) => void): void {
    if (this.#resolver === undefined) {
      onFound(this.#address);
      return;
    }
    const { host, port } = parseAddress(this.#address);
    this.#resolver.resolve(host).then(found => {
      const selected = found[this.#index % found.length] ?? found[0];
      this.#count = found.length;
      onFound(formatAddress({ host: selected.address, port }));
    }, onError);
  }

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
  if (error.code !== 'ECONNREFUSED') return 'lost';
  return proxy === undefined ? 'refused' : 'unavailable';
}

/** A socket, or a tunnel that is being opened. */
export interface PendingConnection {
  destroy(error?: Error): unknown;
}

interface Route {
  readonly platform: Platform;
  /** An HTTP proxy, as `http://ID@host:port`. */
  readonly proxy: URL | undefined;
}

/** `address` comes from an `AddressRotation`. */
export function connectToNode(
  address: string,
  { platform, proxy }: Route,
  onOpen: (socket: Socket) => void,
  onError: (error: Error) => void,
): PendingConnection {
  if (proxy !== undefined) return openTunnel(platform, proxy, address, onOpen, onError);
  const socket = platform.network.connect({ ...parseAddress(address), ...SOCKET_OPTIONS });
  socket.once('connect', () => onOpen(socket));
  socket.on('error', onError);
  return socket;
}

/** Opens a CONNECT tunnel through an HTTP proxy (RFC 9110 §9.3.6), authenticating as the user in the proxy URL. */
function openTunnel(
  platform: Platform,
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
    createConnection: () =>
      platform.network.connect({ ...address, lookup: Resolver.of(platform).lookup, ...SOCKET_OPTIONS }),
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
