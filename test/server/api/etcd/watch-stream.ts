import type { ClientDuplexStream } from '@grpc/grpc-js';
import { type Any, EtcdClient } from './etcd-client.ts';

/** A client's watch stream, read one message at a time. */
export class WatchStream {
  readonly call: ClientDuplexStream<object, Any>;
  readonly #messages: AsyncIterator<Any>;

  constructor(address: string, token?: string, headers: Record<string, string> = {}) {
    this.call = new EtcdClient(address, token).stream('Watch', undefined, headers);
    this.#messages = this.call[Symbol.asyncIterator]();
  }

  create(...requests: object[]): void {
    for (const createRequest of requests) this.call.write({ createRequest });
  }

  /** Reads the next message, decoding bytes to strings, reducing the header to `rev` and omitting zero values. */
  async next(): Promise<Any> {
    const { value, done } = await this.#messages.next();
    if (done) throw new Error('the stream has ended');
    const { header, ...message } = value;
    return { rev: header.revision, ...readable(message) };
  }

  /** The status with which the call ends. */
  async ending(): Promise<Any> {
    for (;;) {
      const error = await this.#messages.next().then(
        ({ done }) => (done ? { code: 0 } : undefined),
        failure => failure,
      );
      if (error !== undefined) return error;
    }
  }

  close(): void {
    this.call.cancel();
  }
}

function readable(value: Any): Any {
  if (Buffer.isBuffer(value)) return value.toString();
  if (Array.isArray(value)) return value.map(readable);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value)
      .map(([name, field]) => [name, readable(field)])
      .filter(([, field]) => ![0, false, null, 'PUT'].includes(field) && field.length !== 0),
  );
}

/** The key after all keys with a prefix, as clients compute it. */
export function prefixRangeEnd(prefix: string): Buffer {
  const end = Buffer.from(prefix);
  end[end.length - 1] = (end.at(-1) ?? 0) + 1;
  return end;
}

export function prefixRange(prefix: string): object {
  return { key: Buffer.from(prefix), rangeEnd: prefixRangeEnd(prefix) };
}
