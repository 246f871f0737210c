import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { Client, credentials, makeGenericClientConstructor, type ServiceError } from '@grpc/grpc-js';
import {
  loadFileDescriptorSetFromBuffer,
  loadSync,
  type PackageDefinition,
  type ServiceDefinition,
} from '@grpc/proto-loader';
import { expect } from 'chai';
import descriptor, {
  type IDescriptorProto,
  type IFileDescriptorProto,
} from 'protobufjs/ext/descriptor/index.js';
import type { RunningNode } from '../../../../server/node/options.ts';
import { long, slow } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';
import { framed, openCall } from '../../../shared/small-heap-node.ts';

const { FileDescriptorProto, FileDescriptorSet } = descriptor;

/** The standard reflection proto, which is all that a generic client has. */
const reflectionPackageDir = dirname(createRequire(import.meta.url).resolve('@grpc/reflection/package.json'));
const options = { keepCase: true, longs: Number, enums: String };
const standard = loadSync(
  join(reflectionPackageDir, 'build/proto/grpc/reflection/v1/reflection.proto'),
  options,
);
const reflection = (standard['grpc.reflection.v1.ServerReflection'] as ServiceDefinition)
  .ServerReflectionInfo;
if (reflection === undefined) throw new Error('reflection has no method');

type ReflectionReply = Readonly<Record<string, never>> & {
  readonly list_services_response?: { readonly service: readonly { readonly name: string }[] };
  readonly file_descriptor_response?: { readonly file_descriptor_proto: readonly Buffer[] };
  readonly error_response?: { readonly error_message: string };
};

describe('gRPC server reflection', () => {
  let node: RunningNode;
  let client: Client;
  const openClients: Client[] = [];

  beforeEach(async () => {
    node = await startNode(0, { grpcListen: { host: '127.0.0.1', port: 0 } });
    client = connectTo(Client);
  });
  afterEach(async () => {
    for (const resource of openClients.splice(0)) resource.close();
    await node.close();
  });

  function connectTo<Kind extends Client>(
    kind: new (address: string, credentials: ReturnType<typeof insecure>, options: object) => Kind,
  ): Kind {
    const client = new kind(`dns:${node.grpcAddress}`, insecure(), {
      'grpc.use_local_subchannel_pool': 1,
      'grpc.enable_http_proxy': 0,
    });
    openClients.push(client);
    return client;
  }

  const insecure = () => credentials.createInsecure();

  /** Sends a reflection request. */
  function reflect(request: object): Promise<ReflectionReply> {
    const { path, requestSerialize, responseDeserialize } = reflection as NonNullable<typeof reflection>;
    const stream = client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
    return new Promise((resolve, reject) => {
      stream.on('data', resolve).on('error', reject);
      stream.write(request);
      stream.end();
    });
  }

  const services = async () =>
    ((await reflect({ list_services: '*' })).list_services_response?.service ?? []).map(({ name }) => name);

  async function filesOf(symbol: string): Promise<IFileDescriptorProto[]> {
    const { file_descriptor_response: found } = await reflect({ file_containing_symbol: symbol });
    const files = found?.file_descriptor_proto ?? [];
    return files.map(bytes => FileDescriptorProto.decode(bytes) as IFileDescriptorProto);
  }

  /** Fetches a symbol's descriptors through reflection, and loads them as a package definition. */
  async function loadDefinition(symbol: string): Promise<PackageDefinition> {
    const set = FileDescriptorSet.encode({ file: await filesOf(symbol) }).finish();
    return loadFileDescriptorSetFromBuffer(Buffer.from(set), options);
  }

  slow.it('reflection lists the client services, but not the peer service', async () => {
    expect(await services()).to.have.members([
      'raftline.v1.Kv',
      'raftline.v1.Cluster',
      'raftline.v1.Access',
      'grpc.health.v1.Health',
    ]);
  });

  long.it('a client without the proto file can discover every method and call it', async () => {
    const definition = await loadDefinition('raftline.v1.Kv');
    const Kv = makeGenericClientConstructor(definition['raftline.v1.Kv'] as ServiceDefinition, 'Kv');
    const kv = connectTo(Kv as never) as unknown as Record<
      string,
      (request: object, done: (error: ServiceError | null, reply: unknown) => void) => void
    >;
    const call = (method: string, request: object) =>
      new Promise((resolve, reject) => {
        kv[method]?.(request, (error, reply) => (error === null ? resolve(reply) : reject(error)));
      });
    expect(await call('Set', { key: '/app/db', value: 'pg' })).to.deep.include({ rev: 1, mod: 1 });
    expect(await call('Get', { key: '/app/db' })).to.deep.include({ value: 'pg', version: 1 });
    const rejected = call('Set', { key: '/app/db', value: 'x', if: [{ mod: 7 }] });
    const error = (await rejected.then(
      () => undefined,
      (reason: unknown) => reason,
    )) as ServiceError | undefined;
    expect(error?.metadata.get('raftline-code')).to.deep.equal(['CONFLICT']);
  });

  slow.it('reflection marks optional fields, as strict clients require', async () => {
    const [file] = await filesOf('raftline.v1.SetRequest');
    const messages = new Map(file?.messageType?.map(message => [message.name, message]));
    const fields = (messages.get('SetRequest')?.field ?? []) as { name: string; proto3Optional?: boolean }[];
    expect(fields.find(field => field.name === 'key')?.proto3Optional).to.equal(true);
    expect(fields.find(field => field.name === 'if')?.proto3Optional ?? false).to.equal(false);
  });

  slow.it('reflection names map entry types as strict clients require', async () => {
    const [file] = await filesOf('grpc.health.v1.Health');
    const nested = (file?.messageType ?? []).flatMap((message: IDescriptorProto) => message.nestedType ?? []);
    expect(nested.map(({ name }) => name)).to.deep.equal(['StatusesEntry']);
  });

  slow.it('a client that sends all its requests before it reads gets every reply in order', async () => {
    const { path, requestSerialize, responseDeserialize } = reflection as NonNullable<typeof reflection>;
    const stream = client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
    const hosts = Array.from({ length: 50 }, (_, index) => `host-${index}`);
    for (const host of hosts) stream.write({ host, list_services: '*' });
    const replies = await stream.end().toArray();
    expect(replies.map(reply => reply.valid_host)).to.deep.equal(hosts);
  });

  slow.it('requests that arrive in one frame are decoded only as their replies are read', async () => {
    const { path, requestSerialize } = reflection as NonNullable<typeof reflection>;
    const settings = { initialWindowSize: 0 };
    const session = connectHttp2(`http://${node.grpcAddress}`, { settings }).on('error', () => {});
    const request = framed(requestSerialize({ list_services: '*' }));
    // Decoding this would end the call before its first reply.
    const invalid = framed(Buffer.from([0x0a, 0x7f]));
    const call = openCall(session, path).end(Buffer.concat([...Array(100).fill(request), invalid]));
    try {
      const [headers] = await once(call, 'response');
      expect(headers).not.to.have.property('grpc-status');
    } finally {
      session.destroy();
    }
  });

  slow.it('a request above 1 KiB gets an error that names the limit', async () => {
    const reply = await reflect({ host: 'h'.repeat(1_025), list_services: '*' }).catch(String);
    expect(reply).to.include('the request exceeds 1024 bytes');
  });

  it('an unknown symbol gets an error that names it', async () => {
    const { error_response: error } = await reflect({ file_containing_symbol: 'raftline.v1.Nothing' });
    expect(error?.error_message).to.contain('raftline.v1.Nothing');
  });
});
