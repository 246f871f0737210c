import assert from 'node:assert/strict';
import { join } from 'node:path';
import type { ClientDuplexStream, MethodDefinition } from '@grpc/grpc-js';
import { PACKAGE } from '../../../src/wire/version.ts';
import type { Store } from './store.ts';

// biome-ignore lint/suspicious/noExplicitAny: the schema makes these types
type Message = any;

/** Calls the methods of all etcd services by name. The package `etcd3` lacks the Lock and Election services. */
export interface EtcdClient {
  call(method: string, request: object): Promise<Message>;
  /** Opens a stream. `replies` yields its messages. */
  stream(method: string): { send(request: object): void; replies: AsyncIterator<Message> };
}

export async function connectEtcd({ cluster }: Store): Promise<EtcdClient> {
  const { Client, credentials } = await import('@grpc/grpc-js');
  const { loadSync } = await import('@grpc/proto-loader');
  const definitions = loadSync(['rpc.proto', 'lock.proto', 'election.proto'], {
    includeDirs: [join(PACKAGE.directory, 'proto', 'etcd')],
    longs: Number,
    defaults: true,
  });
  const methods: Record<string, MethodDefinition<object, Message>> = Object.assign(
    {},
    ...Object.values(definitions),
  );
  const codecOf = (name: string) => {
    const method = methods[name] ?? assert.fail(`etcd has no method ${name}`);
    return [method.path, method.requestSerialize, method.responseDeserialize] as const;
  };
  const address = cluster.nodes[0]?.etcdAddress ?? assert.fail('start the store with hasEtcd');
  const options = { 'grpc.max_receive_message_length': -1, 'grpc.enable_http_proxy': 0 };
  const client = new Client(address, credentials.createInsecure(), options);
  return {
    call: (method, request) =>
      new Promise((resolve, reject) =>
        client.makeUnaryRequest(...codecOf(method), request, (error, reply) =>
          error ? reject(error) : resolve(reply),
        ),
      ),
    stream(method) {
      const stream: ClientDuplexStream<object, Message> = client.makeBidiStreamRequest(...codecOf(method));
      return { send: request => stream.write(request), replies: stream[Symbol.asyncIterator]() };
    },
  };
}
