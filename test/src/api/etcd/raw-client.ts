import { join } from 'node:path';
import {
  type ClientDuplexStream,
  type ClientReadableStream,
  credentials,
  loadPackageDefinition,
  Metadata,
  type ServiceError,
} from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { PACKAGE } from '../../../../src/wire/version.ts';

type Message = Record<string, unknown>;

/** A pending call. */
export interface RawCall extends Promise<Message> {
  cancel(): void;
}

interface ServiceClient {
  close(): void;
  [method: string]: (...args: unknown[]) => unknown;
}

const files = ['rpc.proto', 'lock.proto', 'election.proto'];
const definition = loadSync(files, {
  includeDirs: [join(PACKAGE.directory, 'proto', 'etcd')],
  longs: Number,
  defaults: true,
});
const packages = loadPackageDefinition(definition) as unknown as Record<
  string,
  Record<string, new (address: string, credentials: unknown) => ServiceClient>
>;

/** A gRPC client for any etcd service, including those that the `etcd3` package lacks. */
export class RawClient {
  readonly #client: ServiceClient;

  /** `name` is the fully qualified service name, such as `v3lockpb.Lock`. */
  constructor(address: string, name: string) {
    const [group = '', service = ''] = name.split('.');
    const Service = packages[group]?.[service];
    if (Service === undefined) throw new Error(`there is no service ${name}`);
    this.#client = new Service(address, credentials.createInsecure());
  }

  /** Resolves with the reply. Bytes fields are given as strings. */
  call(method: string, request: Message): RawCall {
    let cancel = () => {};
    const reply = new Promise<Message>((resolve, reject) => {
      const done = (error: ServiceError | null, message: Message) =>
        error ? reject(error) : resolve(message);
      const call = this.#client[method]?.(encoded(request), done) as { cancel(): void };
      cancel = () => call.cancel();
    });
    return Object.assign(reply, { cancel });
  }

  /** A call whose reply is a stream. */
  stream(method: string, request: Message): ClientReadableStream<Message> {
    return this.#client[method]?.(encoded(request)) as ClientReadableStream<Message>;
  }

  /** A call with streams in both directions. */
  duplex(method: string, metadata = new Metadata()): ClientDuplexStream<Message, Message> {
    return this.#client[method]?.(metadata) as ClientDuplexStream<Message, Message>;
  }

  close(): void {
    this.#client.close();
  }
}

function encoded(message: Message): Message {
  const fields = Object.entries(message).map(([name, value]) => {
    if (typeof value === 'string') return [name, Buffer.from(value)];
    return [name, value?.constructor === Object ? encoded(value as Message) : value];
  });
  return Object.fromEntries(fields) as Message;
}
