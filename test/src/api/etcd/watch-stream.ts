import { fileURLToPath } from 'node:url';
import { type ClientDuplexStream, credentials, loadPackageDefinition, Metadata } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';

// biome-ignore lint/suspicious/noExplicitAny: the schema makes these types
export type Any = any;

const directory = fileURLToPath(new URL('../../../../../proto/etcd', import.meta.url));
const definition = loadSync('rpc.proto', { includeDirs: [directory], longs: Number, enums: String });
const { Watch } = loadPackageDefinition(definition).etcdserverpb as Any;

/** A client's watch stream, read one message at a time. */
export class Stream {
  readonly #client: Any;
  readonly call: ClientDuplexStream<object, Any>;
  readonly #messages: AsyncIterator<Any>;

  constructor(address: string, token?: string) {
    // Like etcd's own client, this one accepts messages of any size.
    this.#client = new Watch(address, credentials.createInsecure(), {
      'grpc.max_receive_message_length': -1,
    });
    const metadata = new Metadata();
    if (token !== undefined) metadata.set('token', token);
    this.call = this.#client.Watch(metadata);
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
    this.call.on('error', () => {});
    this.call.cancel();
    this.#client.close();
  }
}

function readable(value: Any): Any {
  if (Buffer.isBuffer(value)) return value.toString();
  if (Array.isArray(value)) return value.map(readable);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value)
      .map(([name, field]) => [name, readable(field)])
      .filter(([, field]) => field !== 0 && field !== false && field !== ''),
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
