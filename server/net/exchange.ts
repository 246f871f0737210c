import { CallFlow } from '../memory/call-flow.ts';
import type { ErrorName } from './http2-frames.ts';

/** The header fields of a request, with `:method` and `:path` as in HTTP/2. */
export interface RequestHead {
  get(name: string): string | undefined;
}

export type ResponseHeaders = Readonly<Record<string, string | number>>;

export const TEXT_HEADERS = { 'content-type': 'text/plain; charset=utf-8' };

export interface ExchangeHandler {
  /** While this is true, an HTTP/2 client may send no more than its flow-control window. */
  readonly isPaused?: boolean;
  handleData(bytes: Buffer): void;
  /** The request is complete. */
  handleEnd(): void;
  /** The client has reset the stream, or its connection has closed. */
  handleCancel(): void;
  /** Called when the exchange's `isFull` becomes false. */
  handleDrain(): void;
  /** The node is stopping, and closes this HTTP/2 connection once its streams have ended. */
  handleShutDown?: (() => void) | undefined;
  /** Whether a timeout may be running. If that becomes true other than by input, the handler calls `scheduleSweep`. */
  readonly needsSweep: boolean;
  /** Called periodically to enforce timeouts, at least while `needsSweep` is true. */
  sweep(now: number): void;
}

/** A request and its response, over HTTP/1.1 or HTTP/2. It closes when the response is sent or cancelled. */
export abstract class Exchange extends CallFlow {
  /** Receives the request body. Without a handler, the body is discarded. */
  handler: ExchangeHandler | undefined;
  /** Whether the request is complete. */
  hasEnded = false;
  /** Set for a probe, whose client may half-close as `nc` does. Over HTTP/1.1, that cancels any other request. */
  survivesHalfClose = false;

  abstract writeHead(status: number, headers: ResponseHeaders): void;
  /** Writes part of the response body. The bytes are charged to the memory ledger until the client has read them. */
  abstract write(bytes: Buffer): void;
  /** Ends the response, after everything that was written. */
  abstract endBody(): void;
  /** Aborts the response: resets the HTTP/2 stream, or closes the HTTP/1.1 connection. */
  abstract reset(error: ErrorName): void;

  abstract scheduleSweep(): void;

  /** Called when the handler is no longer paused. */
  resumeInput(): void {}

  onRemoteEnd(): void {
    this.hasEnded = true;
    this.handler?.handleEnd();
  }

  respond(status: number, headers: ResponseHeaders, content: string | Buffer): void {
    const body = typeof content === 'string' ? Buffer.from(content) : content;
    this.writeHead(status, { ...headers, 'content-length': body.length });
    this.write(body);
    this.endBody();
  }
}
