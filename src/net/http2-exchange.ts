/*
 * Presents an HTTP/2 stream as the request and response objects of `node:http`, so that one handler serves HTTP/1.1
 * and HTTP/2. gRPC calls use their streams directly, since these objects would cost as much as the call.
 */
import { Readable, Writable } from 'node:stream';
import type { HttpConnection, HttpRequest, HttpResponse, ResponseHeaders } from './http-connection.ts';
import type { Headers } from './http2-fields.ts';
import type { Stream, StreamHandler } from './http2-stream.ts';

class Http2Response extends Writable implements HttpResponse {
  readonly #stream: Stream;
  readonly #hasBody: boolean;
  /** Completes the write that filled the stream. */
  #completeWrite: (() => void) | undefined;
  headersSent = false;

  constructor(stream: Stream, hasBody: boolean) {
    // The response closes with its stream, which may still hold data after `end`.
    super({ autoDestroy: false });
    this.#stream = stream;
    this.#hasBody = hasBody;
  }

  writeHead(status: number, headers: ResponseHeaders): void {
    this.headersSent = true;
    this.#stream.writeHead(status, headers);
  }

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    if (this.#hasBody) this.#stream.write(chunk);
    if (this.#stream.isFull) this.#completeWrite = done;
    else done();
  }

  override _final(done: () => void): void {
    if (!this.headersSent) this.writeHead(200, {});
    this.#stream.endBody();
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#stream.reset('INTERNAL');
    done(error);
  }

  handleDrain(): void {
    const done = this.#completeWrite;
    this.#completeWrite = undefined;
    done?.();
  }
}

export class Http2Exchange implements StreamHandler {
  readonly request: HttpRequest;
  readonly response: Http2Response;
  readonly #stream: Stream;
  readonly #connection: HttpConnection;
  /** The bytes of the body that arrived before anything read it, such as during authentication. */
  #reservedBytes = 0;

  constructor(stream: Stream, headers: Headers, connection: HttpConnection) {
    this.#stream = stream;
    this.#connection = connection;
    const method = headers.get(':method');
    const head = { method, url: headers.get(':path'), headers: Object.fromEntries(headers) };
    this.request = Object.assign(new Readable({ read: () => {} }), head);
    this.request.once('resume', () => this.#releaseBody());
    this.response = new Http2Response(stream, method !== 'HEAD');
    stream.onClosed = () => {
      this.#releaseBody();
      connection.endCall();
      this.request.destroy();
      this.response.destroy();
    };
    connection.beginCall();
  }

  #releaseBody(): void {
    this.#connection.account.release(this.#reservedBytes);
    this.#reservedBytes = 0;
  }

  handleData(bytes: Buffer): void {
    const { account } = this.#connection;
    if (!this.request.readableFlowing) {
      if (!account.reserve(bytes.length)) {
        this.#stream.reset('REFUSED_STREAM');
        return;
      }
      this.#reservedBytes += bytes.length;
    }
    // Copied, since a slice would retain the whole chunk.
    this.request.push(Buffer.from(bytes));
    account.check();
  }

  handleEnd(): void {
    this.request.push(null);
  }

  handleDrain(): void {
    this.response.handleDrain();
  }

  /** The `close` events of the request and the response report the cancellation. */
  handleCancel(): void {}

  /** Timeouts are left to the reader of the request, as with `node:http`. */
  sweep(): void {}
}
