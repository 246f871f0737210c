import {
  type CallOptions,
  Client,
  type ClientOptions,
  type ClientReadableStream,
  credentials,
  Metadata,
  type ServiceError,
} from '@grpc/grpc-js';
import {
  decodeInt64,
  type Fields,
  failureFromTrailers,
  fromMessage,
  METHODS,
  type Message,
  type Method,
  toMessage,
} from '../../src/wire/grpc.ts';
import type { Reply } from '../../tools/shared/line-client.ts';

/** The outcome of a call: its reply in the form of the line protocol, and its status. */
export interface CallResult {
  readonly reply: Reply;
  readonly code: number;
  readonly details: string;
}

/** A plain gRPC client of the schema, without the client library's validation or retries. */
export class GrpcClient {
  readonly client: Client;

  constructor(address: string, options: ClientOptions = {}) {
    this.client = new Client(address, credentials.createInsecure(), {
      'grpc.use_local_subchannel_pool': 1,
      'grpc.enable_http_proxy': 0,
      'grpc.enable_channelz': 0,
      'grpc.max_send_message_length': -1,
      ...options,
    });
  }

  /** Makes a unary call, and waits for its outcome. */
  call(
    name: string,
    fields: Fields = {},
    options: CallOptions = {},
    metadata = new Metadata(),
  ): Promise<CallResult> {
    const method = methodOf(name);
    const bytes = method.definition.requestSerialize(toMessage(method.request, fields));
    return this.callEncoded(name, bytes, options, metadata);
  }

  /** Like `call`, with a request that is already encoded. */
  callEncoded(
    name: string,
    bytes: Buffer,
    options: CallOptions = {},
    metadata = new Metadata(),
  ): Promise<CallResult> {
    const { definition, reply: shape } = methodOf(name);
    return new Promise(resolve => {
      const done = (error: ServiceError | null, message?: object): void => {
        if (error === null) {
          const reply = { ok: true, ...fromMessage(shape, message as Message) };
          resolve({ reply, code: 0, details: '' });
        } else resolve(resultFromError(error));
      };
      const { path, responseDeserialize } = definition;
      const identity = (content: Buffer) => content;
      this.client.makeUnaryRequest(path, identity, responseDeserialize, bytes, metadata, options, done);
    });
  }

  /** Opens a stream of replies. */
  stream(name: string, fields: Fields = {}, metadata = new Metadata()): ClientReadableStream<Message> {
    const { definition, request } = methodOf(name);
    const { path, requestSerialize, responseDeserialize } = definition;
    return this.client.makeServerStreamRequest(
      path,
      requestSerialize,
      bytes => toPlain(responseDeserialize(bytes)) as Message,
      toMessage(request, fields),
      metadata,
    );
  }

  close(): void {
    this.client.close();
  }
}

/** A decoded message with its 64-bit integers converted to numbers, at any depth. */
export function toPlain(content: unknown): unknown {
  const decoded = decodeInt64(content);
  if (Array.isArray(decoded)) return decoded.map(toPlain);
  if (typeof decoded !== 'object' || decoded === null || Buffer.isBuffer(decoded)) return decoded;
  return Object.fromEntries(Object.entries(decoded).map(([name, value]) => [name, toPlain(value)]));
}

export function methodOf(name: string): Method {
  const method = METHODS.find(candidate => candidate.name === name);
  if (method === undefined) throw new Error(`there is no method ${name}`);
  return method;
}

function resultFromError(error: ServiceError): CallResult {
  const { code, details, metadata } = error;
  const failure = failureFromTrailers(details, name => metadata.get(name)[0]?.toString());
  return { reply: { ok: false, ...(failure && { error: failure }) }, code, details };
}
