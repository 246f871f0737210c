import { join } from 'node:path';
import { Client, type ClientDuplexStream, credentials, Metadata, type MethodDefinition } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { PACKAGE } from '../../../../src/wire/version.ts';
import { channelOptions } from './simulated-channel.ts';

// biome-ignore lint/suspicious/noExplicitAny: the schema makes these types
export type Any = any;
type Headers = Readonly<Record<string, string>>;

/** A pending call. */
export interface PendingCall extends Promise<Record<string, unknown>> {
  cancel(): void;
}

const definitions = loadSync(['rpc.proto', 'lock.proto', 'election.proto'], {
  includeDirs: [join(PACKAGE.directory, 'proto', 'etcd')],
  longs: Number,
  enums: String,
  defaults: true,
});

/** The method of any service with this name, such as `Range`. */
export function methodOf(name: string): MethodDefinition<object, Any> {
  const service = Object.values(definitions).find(definition => name in definition);
  if (service === undefined) throw new Error(`etcd has no method ${name}`);
  return (service as Any)[name];
}

/**
 * A gRPC client for all services of etcd, simulated or real. The strings of a request stand for bytes, in `latin1`.
 * A simulated one need not be closed.
 */
export class EtcdClient {
  readonly #client: Client;

  constructor(address: string, token?: string) {
    this.#client = new Client(address, credentials.createInsecure(), channelOptions(token));
  }

  /** Resolves with the reply, or rejects with the `code` and `details` of the error. */
  call(method: string, request: object, headers: Headers = {}): PendingCall {
    const { path, requestSerialize, responseDeserialize } = methodOf(method);
    let cancel = (): void => {};
    const reply = new Promise<Any>((resolve, reject) => {
      const call = this.#client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        toBytes(request),
        Metadata.fromHttp2Headers(headers),
        (error, message) => (error ? reject(error) : resolve(message)),
      );
      cancel = () => call.cancel();
    });
    return Object.assign(reply, { cancel });
  }

  /** Resolves with the reply, with strings for bytes and the revision for its header, or with the `code` and `error`. */
  outcome(method: string, request: object): Promise<object> {
    return this.call(method, request).then(toPlain, ({ code, details }) => ({ code, error: details }));
  }

  /** Opens a streaming call. With a request, that is its only one. */
  stream(method: string, request?: object, headers: Headers = {}): ClientDuplexStream<object, Any> {
    const { path, requestSerialize, responseDeserialize } = methodOf(method);
    const serialize = (message: object): Buffer => requestSerialize(toBytes(message));
    const stream = this.#client.makeBidiStreamRequest(
      path,
      serialize,
      responseDeserialize,
      Metadata.fromHttp2Headers(headers),
    );
    if (request !== undefined) stream.end(request);
    return stream.on('error', () => {});
  }

  close(): void {
    this.#client.close();
  }
}

function toBytes(value: unknown): Any {
  if (typeof value === 'string') return Buffer.from(value, 'latin1');
  if (Array.isArray(value)) return value.map(item => (typeof item === 'string' ? item : toBytes(item))); // enums
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, toBytes(item)]));
}

function toPlain(value: unknown): Any {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('latin1');
  if (Array.isArray(value)) return value.map(toPlain);
  if (typeof value !== 'object' || value === null) return value;
  const { header, ...fields } = value as Record<string, unknown>;
  const revision = header ? { revision: (header as { revision: number }).revision } : {};
  return {
    ...revision,
    ...Object.fromEntries(Object.entries(fields).map(([name, item]) => [name, toPlain(item)])),
  };
}
