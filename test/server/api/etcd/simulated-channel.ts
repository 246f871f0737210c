/*
 * A channel of grpc-js over simulated sockets. The real one has its own sockets and timers, so it cannot run in a
 * simulation, but everything above it can: the stubs of grpc-js, and the package `etcd3`.
 */
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  constants,
  type IncomingHttpHeaders,
} from 'node:http2';
import {
  type ChannelInterface,
  type ClientOptions,
  connectivityState,
  type InterceptingListener,
  Metadata,
  status,
} from '@grpc/grpc-js';
import { isSimulated } from '../../../shared/simulated.ts';
import { framed } from '../../../shared/small-heap-node.ts';
import { connectHttp2, holdClockForHttp2 } from '../http/http-client.ts';

const PREFIX_BYTES = 5;
const WINDOW_BYTES = 1_048_576;

/** The options of a client for the current suite. In a simulation, each call carries the token if there is one. */
export function channelOptions(token?: string): ClientOptions {
  if (!isSimulated()) return {};
  return {
    channelFactoryOverride: address => new SimulatedChannel(address, token) as unknown as ChannelInterface,
  };
}

class SimulatedChannel {
  readonly #address: string;
  readonly #token: string | undefined;
  #session: ClientHttp2Session | undefined;

  constructor(address: string, token: string | undefined) {
    this.#address = address;
    this.#token = token;
  }

  createCall(path: string): SimulatedCall {
    if (this.#session === undefined || this.#session.closed || this.#session.destroyed) {
      const session = connectHttp2(this.#address, { initialWindowSize: WINDOW_BYTES });
      this.#session = session.once('connect', () => session.setLocalWindowSize(16 * WINDOW_BYTES));
    }
    const session = this.#session;
    const headers = {
      ':method': 'POST',
      ':path': path,
      'content-type': 'application/grpc',
      token: this.#token,
    };
    return new SimulatedCall(metadata => session.request({ ...headers, ...metadata.toHttp2Headers() }));
  }

  getConnectivityState(): connectivityState {
    return connectivityState.READY;
  }

  close(): void {
    this.#session?.destroy();
  }
}

/** Reads only as fast as its caller asks for messages, so that a test can be a slow reader. */
class SimulatedCall {
  readonly #open: (metadata: Metadata) => ClientHttp2Stream;
  #stream!: ClientHttp2Stream;
  #listener: InterceptingListener | undefined;
  #trailers: IncomingHttpHeaders = {};
  #chunks: Buffer[] = [];
  #bufferedBytes = 0;
  #wantsMessage = false;
  #hasEnded = false;

  constructor(open: (metadata: Metadata) => ClientHttp2Stream) {
    this.#open = open;
  }

  start(metadata: Metadata, listener: InterceptingListener): void {
    this.#listener = listener;
    const onHeaders = (headers: IncomingHttpHeaders): void => {
      this.#trailers = headers;
    };
    const onEnd = (): void => {
      this.#hasEnded = true;
      this.#deliver();
    };
    this.#stream = this.#open(metadata)
      .on('response', onHeaders)
      .on('trailers', onHeaders)
      .on('data', (chunk: Buffer) => {
        this.#chunks.push(chunk);
        this.#bufferedBytes += chunk.length;
        this.#deliver();
      })
      .on('end', onEnd)
      .on('error', onEnd)
      .on('close', onEnd);
    holdClockForHttp2();
  }

  sendMessageWithContext({ callback }: { readonly callback?: () => void }, message: Buffer): void {
    if (this.#stream.writable) this.#stream.write(framed(message));
    holdClockForHttp2();
    callback?.();
  }

  halfClose(): void {
    this.#stream.end();
    holdClockForHttp2();
  }

  startRead(): void {
    this.#wantsMessage = true;
    process.nextTick(() => this.#deliver());
  }

  cancelWithStatus(code: status, details: string): void {
    this.#stream.close(constants.NGHTTP2_CANCEL);
    holdClockForHttp2();
    this.#finish(code, details);
  }

  #deliver(): void {
    const end = this.#bufferedBytes < PREFIX_BYTES ? PREFIX_BYTES : PREFIX_BYTES + this.#nextMessageSize();
    if (this.#bufferedBytes < end) {
      const { 'grpc-status': code = status.UNAVAILABLE, 'grpc-message': message = '' } = this.#trailers;
      if (this.#hasEnded) this.#finish(Number(code), decodeURIComponent(String(message)));
      else this.#stream.resume();
      holdClockForHttp2();
    } else if (this.#wantsMessage) {
      const bytes = Buffer.concat(this.#chunks);
      this.#chunks = [bytes.subarray(end)];
      this.#bufferedBytes -= end;
      this.#wantsMessage = false;
      this.#listener?.onReceiveMessage(bytes.subarray(PREFIX_BYTES, end));
      this.#deliver();
    } else this.#stream.pause();
  }

  #nextMessageSize(): number {
    return Buffer.concat(this.#chunks.slice(0, PREFIX_BYTES + 1), PREFIX_BYTES).readUInt32BE(1);
  }

  #finish(code: status, details: string): void {
    const listener = this.#listener;
    this.#listener = undefined;
    process.nextTick(() => listener?.onReceiveStatus({ code, details, metadata: new Metadata() }));
  }
}
