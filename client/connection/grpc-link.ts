import { isIP } from 'node:net';
import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { Platform } from '../../src/ports/platform.ts';
import { Resolver } from '../../src/ports/resolver.ts';
import { formatAddress } from '../../src/wire/address.ts';
import type { Failure } from '../../src/wire/errors.ts';
import type { Fields } from '../../src/wire/grpc.ts';
import { encodeReply, type Outcome } from '../../src/wire/reply.ts';
import { type CloseReason, grpcFailureReason, socketErrorReason } from '../errors.ts';
import { ConnectionCertificate } from './connection-certificate.ts';
import { isUnauthenticated } from './connection-login.ts';
import type { CallsOwner, GrpcCalls, Request } from './grpc-calls.ts';
import { type DialledAddress, InFlightCalls, type Link, type LinkOwner, type LinkStream } from './link.ts';
import type { Login } from './login.ts';
import type { ClientTls } from './tls.ts';

const WRITE_CAPACITY_BYTES = 1_048_576;
/** With this many calls in flight, the link reports no write capacity until a reply arrives. */
const MAX_IN_FLIGHT_CALLS = 1_024;
/** After this long, the next address of a host name is tried as well (RFC 8305 §5). `net.connect` waits 500 ms. */
const NEXT_ADDRESS_DELAY_MS = 250;

/** Why gRPC could not be loaded. */
function loadFailureReason({ code, message }: NodeJS.ErrnoException): CloseReason {
  // The client-only package does not depend on gRPC.
  if (code?.endsWith('MODULE_NOT_FOUND') && message.includes('@grpc/'))
    return {
      summary: 'cannot be contacted, because gRPC is not installed',
      detail: 'run npm install @grpc/grpc-js @grpc/proto-loader',
    };
  const hint = 'if a bundler has built this program, make raftline an external package there';
  return { summary: `cannot be contacted, because gRPC could not be loaded (${message})`, detail: hint };
}

type RequestLine = Request & { readonly id: number; readonly watch?: number };

/**
 * A connection to one node over gRPC. It takes the same lines as `LineLink`, makes a gRPC call for each, and converts
 * the results back to replies. So `Exchange` can use both in the same way.
 */
export class GrpcLink implements Link {
  readonly name: string;
  readonly inFlight = new InFlightCalls();
  readonly streams = new Map<number, LinkStream>();
  /** Longer than for the line protocol, since HTTP/2 needs one more round trip. */
  readonly connectTimeoutMs = 2_000;
  readonly #clock: Clock;
  readonly #resolver: Resolver;
  readonly #owner: LinkOwner;
  readonly #certificate: ConnectionCertificate | undefined;
  readonly #watchCancellers = new Map<number, () => void>();
  /** One for each address that is being tried. When one opens, the others are closed. */
  #channels: readonly GrpcCalls[] = [];
  #untriedIps: string[] = [];
  #nextAddressTimer: Timer | undefined;
  #lastWatchId = 0;
  #dialledAt: number | undefined;
  resolvedAt: number | undefined;
  lastReceivedAt = 0;
  #isOpen = false;
  #isClosed = false;
  #wasFull = false;

  /** `login`: the user for whom all calls are made, if there is one. */
  constructor(platform: Platform, address: DialledAddress, owner: LinkOwner, login?: Login, tls?: ClientTls) {
    this.name = formatAddress(address);
    this.#clock = platform.clock;
    this.#resolver = Resolver.of(platform);
    this.#owner = owner;
    this.#certificate = tls && new ConnectionCertificate(tls);
    this.#dial(address, login).catch(error => this.#destroy({ summary: 'failed', detail: String(error) }));
  }

  /** When gRPC finished loading. Loading is slow, and must not count towards the connect timeout. */
  get dialledAt(): number {
    return this.#dialledAt ?? this.#clock.now();
  }

  get isOpen(): boolean {
    return this.#isOpen && !this.#isClosed;
  }

  get wasOpen(): boolean {
    return this.#isOpen;
  }

  get hasOutdatedCertificate(): boolean {
    return this.#certificate?.isOutdated === true;
  }

  get writeCapacity(): number {
    this.#wasFull = this.inFlight.size >= MAX_IN_FLIGHT_CALLS;
    return this.#wasFull ? 0 : WRITE_CAPACITY_BYTES;
  }

  write(text: string): void {
    for (const line of text.trimEnd().split('\n')) this.#sendRequest(JSON.parse(line) as RequestLine);
  }

  destroy(summary: string): void {
    this.#destroy({ summary });
  }

  #destroy(reason: CloseReason): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#closeChannels();
    // Called later, like the `close` event of a socket, so that the caller of `destroy` can finish first.
    this.#clock.soon(() => this.#owner.onClose(this, reason));
  }

  /** Loads gRPC only when it is used. */
  async #dial(address: DialledAddress, login: Login | undefined): Promise<void> {
    const grpcModule = await import('./grpc-calls.ts').catch(error =>
      this.#destroy(loadFailureReason(error)),
    );
    if (!grpcModule || this.#isClosed) return;
    this.#dialledAt = this.#clock.now();
    this.#untriedIps = isIP(address.host) === 0 ? await this.#resolve(address.host) : [address.host];
    if (!this.#isClosed)
      this.#tryNextIp((ip, owner) => new grpcModule.GrpcCalls(address, owner, login, this.#certificate, ip));
  }

  /** gRPC would start a lookup of its own for each connection. A failure closes this link. */
  async #resolve(name: string): Promise<string[]> {
    this.resolvedAt = Number.POSITIVE_INFINITY;
    const found = await this.#resolver.resolve(name).catch(error => this.#destroy(socketErrorReason(error)));
    this.resolvedAt = this.#clock.now();
    return found?.map(({ address }) => address) ?? [];
  }

  #tryNextIp(openChannel: (ip: string, owner: CallsOwner) => GrpcCalls): void {
    this.#nextAddressTimer?.stop();
    const ip = this.#untriedIps.shift();
    if (ip === undefined) return;
    const channel = openChannel(ip, {
      opened: () => {
        if (!this.#channels.includes(channel)) return;
        this.#closeChannels(channel);
        this.#isOpen = true;
        this.#owner.onOpen(this);
      },
      lost: (error: NodeJS.ErrnoException) => {
        if (!this.#channels.includes(channel)) return;
        this.#channels = this.#channels.filter(other => other !== channel);
        channel.close();
        if (this.#channels.length + this.#untriedIps.length > 0) this.#tryNextIp(openChannel);
        else this.#destroy(this.lastReceivedAt === 0 ? grpcFailureReason(error) : socketErrorReason(error));
      },
    });
    this.#channels = [...this.#channels, channel];
    if (this.#untriedIps.length > 0)
      this.#nextAddressTimer = this.#clock.after(NEXT_ADDRESS_DELAY_MS, () => this.#tryNextIp(openChannel));
  }

  #closeChannels(except?: GrpcCalls): void {
    this.#nextAddressTimer?.stop();
    this.#untriedIps = [];
    const others = this.#channels.filter(channel => channel !== except);
    this.#channels = except === undefined ? [] : [except];
    for (const channel of others) channel.close();
  }

  #sendRequest({ id, ...request }: RequestLine): void {
    if (request.op === 'unwatch') {
      this.#watchCancellers.get(request.watch ?? 0)?.();
      this.#watchCancellers.delete(request.watch ?? 0);
    } else if (request.op === 'watch') this.#openWatch(id, request);
    else this.#channels[0]?.sendUnary(request, outcome => this.#handleReply(id, outcome));
  }

  /** Over gRPC, each watch has its own call and all get the same watch id, so the link assigns unique ids. */
  #openWatch(id: number, request: Request): void {
    this.#lastWatchId += 1;
    const watch = this.#lastWatchId;
    const cancel = this.#channels[0]?.openStream(request, {
      onReply: outcome => this.#handleReply(id, outcome.ok ? { ...outcome, watch } : outcome),
      onPush: fields => this.#handlePush(watch, toPushFields(fields, request)),
      onClose: reason => this.#handleStreamClosed(watch, this.#handleError(reason)),
    });
    if (cancel !== undefined) this.#watchCancellers.set(watch, cancel);
  }

  #handleReply(id: number, received: Outcome): void {
    if (this.#isClosed) return;
    this.lastReceivedAt = this.#clock.now();
    const call = this.inFlight.takeForReply(id, received.ok);
    // Ignore a late reply to an abandoned call.
    if (call === undefined) return;
    const outcome = received.ok ? received : { ...received, error: this.#handleError(received.error) };
    const reply = { id, ...outcome };
    this.#owner.onReply(this, call, reply, encodeReply(id, outcome));
    if (this.#wasFull && this.inFlight.size < MAX_IN_FLIGHT_CALLS) this.#owner.onDrain(this);
  }

  #handleError(error: Failure): Failure {
    return this.#certificate?.handleError(error) ?? error;
  }

  #handlePush(watch: number, fields: Fields): void {
    this.lastReceivedAt = this.#clock.now();
    const push = { watch, ...fields };
    this.streams.get(watch)?.handlePush(push, JSON.stringify(push).length, this.name);
  }

  #handleStreamClosed(watch: number, reason: Failure): void {
    // As in the line protocol, `definite` and `retry` follow from the code, unless a new login may help.
    const { definite, retry, ...fields } = reason;
    const closed = isUnauthenticated(reason) ? reason : fields;
    const stream = this.streams.get(watch);
    this.streams.delete(watch);
    this.#watchCancellers.delete(watch);
    const push = { watch, closed };
    stream?.handlePush(push, JSON.stringify(push).length, this.name);
  }
}

/** Converts a watch message to line-protocol fields, dropping the default values that protobuf fills in. */
function toPushFields({ rev, events, progress, ...rest }: Fields, { cluster }: Request): Fields {
  if (progress === true) return { rev, ...rest, progress };
  return cluster === true ? { ...rest, events } : { rev, ...rest, events };
}
