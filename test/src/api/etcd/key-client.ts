import { fileURLToPath } from 'node:url';
import { Client, credentials, type MethodDefinition, type ServiceDefinition } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';

const directory = fileURLToPath(new URL('../../../../../proto/etcd', import.meta.url));
const options = { includeDirs: [directory], longs: Number, enums: Number, defaults: true };
/** The `KV` service, as loaded from its proto file. */
export const kv = loadSync('rpc.proto', options)['etcdserverpb.KV'] as ServiceDefinition;

type Method = MethodDefinition<unknown, unknown>;
export type KeyMethod = 'Range' | 'Put' | 'DeleteRange' | 'Txn' | 'Compact';

/** Calls the methods of `KV` directly, without a client library. Bytes fields are `latin1` strings. */
export class KeyClient {
  readonly #client: Client;

  constructor(address: string) {
    this.#client = new Client(address, credentials.createInsecure());
  }

  /** Resolves with the reply, or with the code and message of the error. The header is replaced by its revision. */
  call(method: KeyMethod, request: object): Promise<object> {
    const { path, requestSerialize, responseDeserialize } = kv[method as keyof ServiceDefinition] as Method;
    return new Promise(resolve => {
      this.#client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        toBytes(request),
        (error, reply) => {
          if (error === null) resolve(toPlain(reply) as object);
          else resolve({ code: error.code, error: error.details });
        },
      );
    });
  }

  close(): void {
    this.#client.close();
  }
}

/** Converts all strings of a request to bytes. */
function toBytes(value: unknown): unknown {
  if (typeof value === 'string') return Buffer.from(value, 'latin1');
  if (Array.isArray(value)) return value.map(toBytes);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, toBytes(item)]));
}

function toPlain(value: unknown): unknown {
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
