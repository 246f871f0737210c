import { EventEmitter } from 'node:events';
import { type AddressInfo, isIP, type ServerOpts } from 'node:net';
import { formatAddress } from '../../src/wire/address.ts';
import type { Rng } from '../core/rng.ts';
import type { Timeline } from '../core/timeline.ts';
import { HEALTHY_NETWORK, NetworkPath } from '../network/network-path.ts';
import type { EventLoop } from '../world/event-loop.ts';
import { SimSocket, socketError } from './socket.ts';

const FIRST_EPHEMERAL_PORT = 32_768;
const WILDCARD_HOSTS: readonly string[] = ['0.0.0.0', '::'];

/** A process, as the network sees it. */
export interface Endpoint {
  /** The machine, by which faults name it. */
  readonly name: string;
  /** The source address of its connections. Machines may share one, as the nodes of a local cluster do. */
  readonly ip: string;
  readonly loop: EventLoop;
}

/** An open socket, with the processes at its two ends. */
interface Connection {
  readonly owner: Endpoint;
  readonly remote: Endpoint;
  /** Whether the owner has dialled. */
  readonly isOutbound: boolean;
}

/** A lookup takes this long, and may then fail for a temporary reason. */
export interface LookupFault {
  readonly delayMs: number;
  readonly fails: boolean;
}

function addressInfo(address: string, port: number): AddressInfo {
  return { address, port, family: `IPv${isIP(address)}` };
}

/** All ports and TCP connections of a simulation, and the faults between its machines. */
export class SimNetwork {
  /** The DNS: the addresses of each host name. */
  readonly names = new Map<string, readonly string[]>([['localhost', ['127.0.0.1']]]);
  readonly lookupFaults = new Map<string, LookupFault>();
  readonly listeners = new Set<SimListener>();
  readonly #timeline: Timeline;
  readonly #rng: Rng;
  readonly #paths = new Map<string, NetworkPath>();
  readonly #connections = new Map<SimSocket, Connection>();
  #lastPort = FIRST_EPHEMERAL_PORT;

  constructor(timeline: Timeline, rng: Rng) {
    this.#timeline = timeline;
    this.#rng = rng;
  }

  /** A port that has never been used. */
  freePort(): number {
    this.#lastPort += 1;
    return this.#lastPort;
  }

  /** One direction between two machines. */
  path(from: string, to: string): NetworkPath {
    const name = `${from} ${to}`;
    return this.#paths.getOrInsertComputed(name, () => new NetworkPath(this.#timeline, this.#rng.fork()));
  }

  /** Holds back everything from one machine to another until `heal`, as TCP's retransmissions would. */
  cut(from: string, to: string): void {
    this.path(from, to).cut(true);
  }

  /** Resets the connections that one machine has dialled to another, and refuses new ones until `heal`. */
  refuse(from: string, to: string): void {
    this.path(from, to).isRefusing = true;
    for (const socket of this.socketsOf(from, to))
      if (this.#connections.get(socket)?.isOutbound) socket.reset();
  }

  /** Cuts each machine off from those of the other groups. */
  partition(groups: readonly (readonly string[])[]): void {
    for (const group of groups) {
      const others = groups.flat().filter(name => !group.includes(name));
      for (const from of group) for (const to of others) this.cut(from, to);
    }
  }

  /** Sets the one-way delay from one machine to another; 0 restores the normal one. */
  delay(from: string, to: string, milliseconds: number): void {
    const slowed = { ...HEALTHY_NETWORK, delayUs: milliseconds * 1_000, isConstantDelay: true };
    this.path(from, to).conditions = milliseconds === 0 ? HEALTHY_NETWORK : slowed;
  }

  /** Limits the bandwidth between two machines, in each direction. Infinity lifts the limit. */
  throttle(name: string, other: string, bitsPerSecond: number): void {
    this.path(name, other).bitsPerSecond = bitsPerSecond;
    this.path(other, name).bitsPerSecond = bitsPerSecond;
  }

  /**
   * Drops the packets above a size between two machines, in each direction. A connection is stuck from its first larger
   * write on, while others still work. Infinity repairs the path, and what was stuck is retransmitted.
   */
  dropLargePackets(name: string, other: string, maxBytes: number): void {
    this.path(name, other).limitPacketSize(maxBytes);
    this.path(other, name).limitPacketSize(maxBytes);
  }

  /** Ends all cuts and refusals. Delays, and limits on bandwidth and packet size, remain. */
  heal(): void {
    for (const path of this.#paths.values()) path.heal();
  }

  /** The open sockets of a machine, or only those that lead to one other machine. */
  socketsOf(name: string, remoteName?: string): SimSocket[] {
    return [...this.#connections].flatMap(([socket, { owner, remote }]) =>
      owner.name === name && (remoteName ?? remote.name) === remote.name ? [socket] : [],
    );
  }

  /** Frees the ports and sockets of a process that has ended. */
  release(process: Endpoint): void {
    for (const listener of this.listeners) if (listener.owner === process) this.listeners.delete(listener);
    for (const [socket, { owner }] of this.#connections) {
      if (owner !== process) continue;
      socket.closeDescriptor();
      this.#connections.delete(socket);
    }
  }

  listenerAt(ip: string, port: number): SimListener | undefined {
    return [...this.listeners].find(listener => {
      const bound = listener.address();
      return bound?.port === port && (bound.address === ip || WILDCARD_HOSTS.includes(bound.address));
    });
  }

  /** Performs the TCP handshake for a new socket. The kernel of a paused process still completes it. */
  connect(from: Endpoint, socket: SimSocket, ip: string, port: number): void {
    const remoteName = this.listenerAt(ip, port)?.owner.name ?? ip;
    const [outbound, inbound] = [this.path(from.name, remoteName), this.path(remoteName, from.name)];
    outbound.transmit(false, () => {
      if (socket.destroyed || from.loop.isStopped) return;
      const listener = this.listenerAt(ip, port);
      if (listener?.owner.name !== remoteName || outbound.isRefusing) {
        const error = socketError('connect', 'ECONNREFUSED', `${ip}:${port}`);
        Object.assign(error, { address: ip, port });
        inbound.transmit(false, () => from.loop.poll(() => socket.destroy(error)));
        return;
      }
      const accepted = listener.accept();
      socket.attach(addressInfo(from.ip, this.freePort()), accepted, outbound);
      accepted.attach(addressInfo(ip, port), socket, inbound);
      this.#track(socket, { owner: from, remote: listener.owner, isOutbound: true });
      this.#track(accepted, { owner: listener.owner, remote: from, isOutbound: false });
      inbound.transmit(false, () => from.loop.poll(() => socket.open()));
    });
  }

  #track(socket: SimSocket, connection: Connection): void {
    this.#connections.set(socket, connection);
    socket.once('close', () => this.#connections.delete(socket));
  }
}

/** A listening port, with the interface of `net.Server`. */
export class SimListener extends EventEmitter {
  readonly owner: Endpoint;
  maxConnections = Number.POSITIVE_INFINITY;
  readonly #network: SimNetwork;
  readonly #options: ServerOpts;
  #address: AddressInfo | null = null;
  #connectionCount = 0;

  constructor(network: SimNetwork, owner: Endpoint, options: ServerOpts) {
    super();
    this.#network = network;
    this.owner = owner;
    this.#options = options;
  }

  get listening(): boolean {
    return this.#address !== null;
  }

  address(): AddressInfo | null {
    return this.#address;
  }

  /** After the host may come a backlog, which is ignored, and a callback. */
  listen(port: number, host: string, ...rest: readonly (number | (() => void))[]): this {
    for (const callback of rest) if (typeof callback === 'function') this.once('listening', callback);
    const [ip = host] = this.#network.names.get(host) ?? [];
    if (this.#network.listenerAt(ip, port) !== undefined) {
      const detail = `address already in use ${formatAddress({ host: ip, port })}`;
      const error = Object.assign(socketError('listen', 'EADDRINUSE', detail), { address: ip, port });
      process.nextTick(() => this.emit('error', error));
      return this;
    }
    this.#address = addressInfo(ip, port || this.#network.freePort());
    this.#network.listeners.add(this);
    process.nextTick(() => this.emit('listening'));
    return this;
  }

  /** Stops listening. `close` is emitted once the accepted connections have closed too. */
  close(onClosed?: () => void): this {
    if (onClosed !== undefined) this.once('close', onClosed);
    this.#address = null;
    this.#network.listeners.delete(this);
    this.#emitCloseIfDrained();
    return this;
  }

  unref(): this {
    return this;
  }

  /** Called by the network with each new connection. Returns this end of it. */
  accept(): SimSocket {
    const socket = new SimSocket(this.owner.loop, this.#options.allowHalfOpen);
    this.owner.loop.poll(() => {
      if (!this.listening) socket.resetAndDestroy();
      else if (this.#connectionCount >= this.maxConnections) {
        socket.destroy();
        this.emit('drop');
      } else {
        this.#connectionCount += 1;
        socket.onDestroy = () => {
          this.#connectionCount -= 1;
          this.#emitCloseIfDrained();
        };
        socket.open();
        this.emit('connection', socket);
      }
    });
    return socket;
  }

  #emitCloseIfDrained(): void {
    if (!this.listening && this.#connectionCount === 0) process.nextTick(() => this.emit('close'));
  }
}
