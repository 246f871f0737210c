import type { AddressInfo } from 'node:net';
import { Duplex } from 'node:stream';
import type { Timer } from '../../src/ports/clock.ts';
import type { NetworkPath } from '../network/network-path.ts';
import type { EventLoop } from '../world/event-loop.ts';

/** The bytes that the kernels of both ends hold together. A writer waits once its peer leaves this much unread. */
const WINDOW_BYTES = 1_048_576;
/** The largest chunk that libuv reads at once. */
const MAX_READ_BYTES = 65_536;

/** On a throttled path, a connection has this much queued at the bottleneck. The rest waits in its send buffer. */
const MAX_BURST_BYTES = 16_384;

type Arrival = (peer: SimSocket) => void;
type WriteCallback = (error?: Error | null) => void;

/** An error as `node:net` reports it, such as `connect ECONNREFUSED 127.0.0.1:7001`. */
export function socketError(syscall: string, code: string, detail = ''): NodeJS.ErrnoException {
  return Object.assign(new Error(`${syscall} ${code} ${detail}`.trimEnd()), { code, syscall });
}

/**
 * One end of a TCP connection, with the interface of `net.Socket`. As in TCP, bytes arrive once and in order but not in
 * the chunks that were written, a reader that falls behind blocks the writer, and closing with unread input resets the
 * connection. The part that a kernel would do goes on while the process is paused.
 */
export class SimSocket extends Duplex {
  connecting = true;
  bytesRead = 0;
  bytesWritten = 0;
  timeout = 0;
  /** As in Node.js, a listener stops counting a socket when it is destroyed, which is before `close`. */
  onDestroy: (() => void) | undefined;
  readonly #loop: EventLoop;
  #link: { readonly peer: SimSocket; readonly path: NetworkPath } | undefined;
  #local: AddressInfo | undefined;
  /** What has arrived, and the process has not read yet. */
  readonly #received: Buffer[] = [];
  #inbound: 'open' | 'ended' | 'reset' | 'closed' = 'open';
  #isReading = true;
  #isReadScheduled = false;
  /** The write that waits for the connection or for the window. */
  #blockedWrite: { bytes: Buffer; readonly done: WriteCallback } | undefined;
  #blockedEnd: (() => void) | undefined;
  #unreadByPeer = 0;
  /** What waits for a throttled path, or behind a dropped packet, in order. The first burst is at the bottleneck. */
  readonly #sendBuffer: { readonly bytes: number; readonly onArrival: Arrival }[] = [];
  #isSilent = false;
  #idleTimer: Timer | undefined;

  constructor(loop: EventLoop, allowHalfOpen = false) {
    super({ allowHalfOpen, decodeStrings: false });
    this.#loop = loop;
  }

  /** Called by the network when the connection is established. `path` leads to the peer. */
  attach(local: AddressInfo, peer: SimSocket, path: NetworkPath): void {
    this.#local = local;
    this.#link = { peer, path };
  }

  /** Called in the event loop of the process, when it learns of the connection. */
  open(): void {
    if (this.destroyed) return;
    this.connecting = false;
    // An end that waits behind a write is not blocked yet, and follows that write by itself.
    this.#blockedEnd?.();
    this.#resumeWriting();
    this.#scheduleRead();
    this.emit('connect');
    this.emit('ready');
  }

  get peer(): SimSocket | undefined {
    return this.#link?.peer;
  }

  address(): Partial<AddressInfo> {
    return this.#local ?? {};
  }

  get localAddress(): string | undefined {
    return this.#local?.address;
  }

  get localPort(): number | undefined {
    return this.#local?.port;
  }

  get remoteAddress(): string | undefined {
    return this.peer?.localAddress;
  }

  get remotePort(): number | undefined {
    return this.peer?.localPort;
  }

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  setTimeout(milliseconds: number, onTimeout?: () => void): this {
    this.timeout = milliseconds;
    if (onTimeout !== undefined) this[milliseconds === 0 ? 'off' : 'once']('timeout', onTimeout);
    this.#restartIdleTimer();
    return this;
  }

  #restartIdleTimer(): void {
    this.#idleTimer?.stop();
    if (this.timeout > 0 && !this.destroyed)
      this.#idleTimer = this.#loop.clock.after(this.timeout, () => this.emit('timeout'));
  }

  destroySoon(): void {
    if (this.writableFinished) this.destroy();
    else this.end().once('finish', () => this.destroy());
  }

  resetAndDestroy(): this {
    this.#send(peer => peer.#onReset());
    return this.destroy();
  }

  /** A fault: both ends get ECONNRESET. */
  reset(): void {
    this.#onReset();
    this.#send(peer => peer.#onReset());
  }

  /** A fault: nothing passes in either direction, and neither end is told, as when a load balancer forgets it. */
  silence(): void {
    this.#isSilent = true;
    if (this.#link !== undefined) this.#link.peer.#isSilent = true;
  }

  get isSilent(): boolean {
    return this.#isSilent;
  }

  /** What the kernel does when the socket is closed, or its process ends. */
  closeDescriptor(): void {
    if (this.#inbound === 'closed') return;
    const hasUnread = this.#received.splice(0).length > 0;
    this.#inbound = 'closed';
    this.#send(peer => (hasUnread ? peer.#onReset() : peer.#onEnd()));
  }

  override _read(): void {
    this.#isReading = true;
    this.#scheduleRead();
  }

  override _writev(
    chunks: { chunk: Buffer | string; encoding: BufferEncoding }[],
    done: WriteCallback,
  ): void {
    // Always copied, since the writer may reuse its buffer.
    const parts = chunks.map(({ chunk, encoding }) =>
      typeof chunk === 'string' ? Buffer.from(chunk, encoding) : chunk,
    );
    this.#blockedWrite = { bytes: Buffer.concat(parts), done };
    this.#resumeWriting();
  }

  override _final(done: WriteCallback): void {
    this.#blockedEnd = () => {
      this.#send(peer => peer.#onEnd());
      done();
    };
    if (!this.connecting) this.#blockedEnd();
  }

  override _destroy(error: Error | null, done: WriteCallback): void {
    const blockedWrite = this.#blockedWrite;
    this.#blockedWrite = undefined;
    this.connecting = false;
    this.#idleTimer?.stop();
    this.closeDescriptor();
    this.onDestroy?.();
    // `close` follows in a later phase of the event loop, as it does in libuv.
    this.#loop.clock.soon(() => {
      blockedWrite?.done(error ?? socketError('write', 'ECANCELED'));
      done(error);
    });
  }

  #sendSegment(segment: Buffer): void {
    const step = this.#isThrottled ? MAX_BURST_BYTES : segment.length;
    for (let start = 0; start < segment.length; start += step) {
      const burst = segment.subarray(start, start + step);
      this.#send(peer => peer.#onSegment(burst), burst.length);
    }
  }

  get #isThrottled(): boolean {
    return this.#sendBuffer.length > 0 || Number.isFinite(this.#link?.path.bitsPerSecond);
  }

  /** Sends something after all that this socket has sent before. */
  #send(onArrival: Arrival, bytes = 0): void {
    if (!this.#isThrottled && !this.#isTooLarge(bytes)) this.#transmit(onArrival);
    else if (this.#sendBuffer.push({ bytes, onArrival }) === 1) this.#drainSendBuffer();
  }

  #isTooLarge(bytes: number): boolean {
    return this.#link !== undefined && bytes > this.#link.path.maxPacketBytes;
  }

  #drainSendBuffer(): void {
    const [next] = this.#sendBuffer;
    if (next === undefined) return;
    if (this.#isTooLarge(next.bytes)) {
      this.#link?.path.awaitLargerPackets(() => this.#drainSendBuffer());
      return;
    }
    const { count, bytes } = this.#nextBurst;
    this.#link?.path.queuePacket(bytes, () => {
      for (const { onArrival } of this.#sendBuffer.splice(0, count)) this.#transmit(onArrival);
      this.#drainSendBuffer();
    });
  }

  /** As in TCP, small writes that have queued up leave together, and do not each wait for the other connections. */
  get #nextBurst(): { count: number; bytes: number } {
    const burst = { count: 0, bytes: 0 };
    const isSlow = Number.isFinite(this.#link?.path.bitsPerSecond);
    for (const { bytes } of this.#sendBuffer) {
      const fits = isSlow && burst.bytes + bytes <= MAX_BURST_BYTES && !this.#isTooLarge(burst.bytes + bytes);
      if (burst.count > 0 && !fits) break;
      burst.count += 1;
      burst.bytes += bytes;
    }
    return burst;
  }

  #transmit(onArrival: Arrival): void {
    if (this.#link === undefined || this.#isSilent) return;
    const { peer, path } = this.#link;
    path.transmit(false, () => onArrival(peer));
  }

  #resumeWriting(): void {
    const write = this.#blockedWrite;
    if (write === undefined || this.connecting) return;
    const segment = write.bytes.subarray(0, WINDOW_BYTES - this.#unreadByPeer);
    if (segment.length > 0) {
      write.bytes = write.bytes.subarray(segment.length);
      this.#unreadByPeer += segment.length;
      this.bytesWritten += segment.length;
      this.#sendSegment(segment);
      this.#restartIdleTimer();
    }
    if (write.bytes.length > 0) return;
    this.#blockedWrite = undefined;
    write.done();
  }

  #onSegment(segment: Buffer): void {
    if (this.#inbound === 'closed' || this.#inbound === 'reset') this.#send(peer => peer.#onReset());
    else {
      this.#received.push(segment);
      this.#scheduleRead();
    }
  }

  #onEnd(): void {
    if (this.#inbound === 'open') this.#inbound = 'ended';
    this.#scheduleRead();
  }

  #onReset(): void {
    if (this.#inbound === 'closed' || this.#inbound === 'reset') return;
    this.#inbound = 'reset';
    this.#scheduleRead();
  }

  #onWindowUpdate(bytes: number): void {
    this.#unreadByPeer -= bytes;
    if (this.#blockedWrite !== undefined) this.#loop.poll(() => this.#resumeWriting());
  }

  #scheduleRead(): void {
    if (this.#isReadScheduled || (this.#received.length === 0 && this.#inbound === 'open')) return;
    this.#isReadScheduled = true;
    this.#loop.poll(() => {
      this.#isReadScheduled = false;
      if (!this.connecting && !this.destroyed) this.#readOnce();
    });
  }

  /** As on Linux, input that arrived before a reset can still be read, unless a write meets the reset first. */
  #readOnce(): void {
    if (this.#isReading && this.#received.length > 0) {
      const chunk = this.#takeChunk();
      this.bytesRead += chunk.length;
      this.#transmit(peer => peer.#onWindowUpdate(chunk.length));
      this.#restartIdleTimer();
      this.#scheduleRead();
      this.#isReading = this.push(chunk);
    } else if (this.#inbound === 'reset' && (this.#isReading || this.#blockedWrite !== undefined)) {
      this.destroy(socketError(this.#isReading ? 'read' : 'write', 'ECONNRESET'));
    } else if (this.#inbound === 'ended' && this.#isReading) {
      this.push(null);
      this.read(0); // emits `end` even if nobody listens for data
    }
  }

  #takeChunk(): Buffer {
    const parts: Buffer[] = [];
    for (let room = MAX_READ_BYTES; room > 0;) {
      const segment = this.#received.shift();
      if (segment === undefined) break;
      if (segment.length > room) this.#received.unshift(segment.subarray(room));
      parts.push(segment.subarray(0, room));
      room -= segment.length;
    }
    return Buffer.concat(parts);
  }
}
