import type { ServerResponse } from 'node:http';
import type { ClientConnection } from './client-connection.ts';
import { Exchange, type RequestHead, type ResponseHeaders } from './exchange.ts';
import { MessageQueue } from './message-queue.ts';

/** The estimated memory of the request and response objects of `node:http`. */
const EXCHANGE_BYTES = 16_384;
/**
 * Limits the bytes handed to Node.js at a time. It completes all buffered writes together, which would hide the
 * progress of a slow client.
 */
const MAX_WRITE_BYTES = 262_144;
/** Each chunk that Node.js holds takes about 450 bytes of heap, however short it is. */
const MAX_PENDING_WRITES = 32;

type Connection = Pick<ClientConnection, 'flow' | 'scheduleSweep'>;

export class Http1Exchange extends Exchange implements RequestHead {
  readonly response: ServerResponse;
  readonly #connection: Connection;
  /** They are never merged, since some clients of etcd parse each chunk as one message. */
  readonly #chunks = new MessageQueue();
  #writingCount = 0;
  #writingBytes = 0;
  #isEnding = false;

  constructor(connection: Connection, response: ServerResponse) {
    super(connection.flow, EXCHANGE_BYTES);
    this.#connection = connection;
    this.response = response;
    response.req.on('data', (bytes: Buffer) => {
      this.handler?.handleData(bytes);
      this.scheduleSweep();
    });
    response.req.once('end', () => this.onRemoteEnd());
    response.once('close', () => {
      if (!response.writableEnded) this.abandon();
      this.handler?.handleCancel();
      this.close();
    });
  }

  get(name: string): string | undefined {
    const { method, url, headers } = this.response.req;
    if (name === ':method') return method;
    return name === ':path' ? url : headers[name]?.toString();
  }

  writeHead(status: number, headers: ResponseHeaders): void {
    this.response.writeHead(status, headers);
  }

  write(bytes: Buffer): void {
    for (let start = 0; start < bytes.length; start += MAX_WRITE_BYTES)
      this.#chunks.push(bytes.subarray(start, start + MAX_WRITE_BYTES));
    this.addUnread(bytes.length);
    this.#writeChunks();
  }

  endBody(): void {
    this.#isEnding = true;
    this.#writeChunks();
  }

  reset(): void {
    this.response.destroy();
  }

  scheduleSweep(): void {
    this.#connection.scheduleSweep();
  }

  #writeChunks(): void {
    if (this.isClosed || this.response.writableEnded) return;
    while (this.#writingBytes < MAX_WRITE_BYTES && this.#writingCount < MAX_PENDING_WRITES) {
      const chunk = this.#chunks.shift();
      if (chunk === undefined) break;
      this.#writingCount += 1;
      this.#writingBytes += chunk.length;
      this.response.write(chunk, () => this.#onWritten(chunk.length));
    }
    if (this.#isEnding && this.#chunks.isEmpty) this.response.end();
  }

  #onWritten(bytes: number): void {
    const wasFull = this.isFull;
    this.#writingCount -= 1;
    this.#writingBytes -= bytes;
    this.addUnread(-bytes);
    this.#writeChunks();
    if (wasFull && !this.isFull) this.handler?.handleDrain();
  }
}
