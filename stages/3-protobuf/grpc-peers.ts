/**
 * Messages between nodes, as protobuf over gRPC. It replaces `Peers` of stage 2: a streaming call takes the place of each
 * connection, its metadata that of the greeting, and peers.proto that of `JSON.stringify`.
 */
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import createDebug from 'debug';
import protobuf from 'protobufjs';
import { OPERATIONS, type Write } from '../../src/kv/operations.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import type { Flags } from '../2-naive-replication/flags.ts';
import type { NaiveMessage } from '../2-naive-replication/naive-replication.ts';
import { type PeerEvents, RECONNECT_DELAY_MS } from '../2-naive-replication/peers.ts';
import { decode } from './decode.ts';

const debug = createDebug('raftline:peers');

const SCHEMA = join(import.meta.dirname, 'peers.proto');
const PeerClient = grpc.loadPackageDefinition(loadSync(SCHEMA)).Peer as grpc.ServiceClientConstructor;
const DELIVER = PeerClient.service.Deliver as grpc.MethodDefinition<ProtobufMessage, object>;
const MESSAGE_TYPE = protobuf.loadSync(SCHEMA).lookupType('Message');
const WRITE_TYPE = MESSAGE_TYPE.lookupType('Write');

const CHANNEL_OPTIONS = {
  'grpc.initial_reconnect_backoff_ms': RECONNECT_DELAY_MS,
  'grpc.max_reconnect_backoff_ms': RECONNECT_DELAY_MS,
  'grpc.enable_http_proxy': 0,
};
/** A peer that has stopped reading must not fill this node's memory. */
const MAX_BACKLOG_MESSAGES = 1_000;

/** A `oneof` has one field, named after the type: `{ replicated: { number: 1 } }`. */
type ProtobufMessage = Partial<Record<NaiveMessage['type'], object>>;

function toProtobuf({ type, ...fields }: NaiveMessage): ProtobufMessage {
  return { [type]: fields };
}

function fromProtobuf({ replicate, replicated }: ProtobufMessage): NaiveMessage {
  return (
    replicate ? { type: 'replicate', ...replicate } : { type: 'replicated', ...replicated }
  ) as NaiveMessage;
}

/** If this throws, gRPC ends the call, and the sender makes a new one. */
function requestDeserialize(bytes: Buffer): ProtobufMessage {
  if (debug.enabled) debug('receives %s', bytes.toString('hex').replace(/..\B/g, '$& '));
  try {
    return decode(MESSAGE_TYPE, bytes);
  } catch (error) {
    process.stderr.write(`cannot decode a message: ${(error as Error).message}\n`);
    throw error;
  }
}

/** Whether only the leader needs a field. A new write may use one of these names for something else. */
function isForLeader({ op }: Write, name: string, value: unknown): boolean {
  if (name === 'prev') return typeof value === 'boolean';
  const { required, optional } = OPERATIONS[op];
  return name === 'if' || (['timeout', 'forward'].includes(name) && !(name in { ...required, ...optional }));
}

/** The encoder silently drops a field that the schema lacks, and the followers would then apply a different write. */
export function requireSchemaFor(write: Write): void {
  for (const [name, value] of Object.entries(write)) {
    if (isForLeader(write, name, value)) continue;
    const sent = { [name]: value };
    const received = decode(WRITE_TYPE, Buffer.from(WRITE_TYPE.encode(WRITE_TYPE.fromObject(sent)).finish()));
    if (isDeepStrictEqual(received, sent)) continue;
    const advice = 'declare it, with a type that fits, in the message Write of stages/3-protobuf/peers.proto';
    rejectRequest('WRONG_STAGE', `"${name}" of ${write.op} would not reach the followers: ${advice}`);
  }
}

export class GrpcPeers extends EventEmitter<PeerEvents<NaiveMessage>> {
  /** The first bytes of every HTTP/2 connection. */
  readonly preface = 'PRI * HTTP/2.0';
  readonly #id: string;
  readonly #calls = new Map<string, grpc.ClientWritableStream<ProtobufMessage>>();
  readonly #injector: grpc.ConnectionInjector;

  constructor({ id, nodes }: Flags) {
    super();
    this.#id = id;
    const server = new grpc.Server();
    server.addService({ deliver: { ...DELIVER, requestDeserialize } }, { deliver: this.#receive.bind(this) });
    // The server opens no port of its own. It gets its connections from `accept`.
    this.#injector = server.createConnectionInjector(grpc.ServerCredentials.createInsecure());
    for (const { id: peer, address } of nodes) {
      if (peer !== id)
        this.#call(peer, new PeerClient(address, grpc.credentials.createInsecure(), CHANNEL_OPTIONS));
    }
  }

  /** The channel reconnects by itself, but a call that has ended must be made again. */
  #call(peer: string, client: InstanceType<typeof PeerClient>): void {
    const metadata = new grpc.Metadata();
    metadata.set('peer', this.#id);
    const call: grpc.ClientWritableStream<ProtobufMessage> = client.deliver?.(metadata, () => {
      this.#calls.delete(peer);
      this.emit('down', peer);
      setTimeout(() => this.#call(peer, client), RECONNECT_DELAY_MS);
    });
    call.on('metadata', () => {
      this.#calls.set(peer, call);
      this.emit('up', peer);
    });
  }

  /** Returns false if the message was dropped. True does not mean that it will arrive. */
  send(to: string, message: NaiveMessage): boolean {
    const call = this.#calls.get(to);
    if (call === undefined || call.writableLength > MAX_BACKLOG_MESSAGES) return false;
    debug('%s → %s %j', this.#id, to, message);
    call.write(toProtobuf(message));
    return true;
  }

  accept(socket: Socket): void {
    this.#injector.injectConnection(socket);
  }

  #receive(call: grpc.ServerReadableStream<ProtobufMessage, object>, done: grpc.sendUnaryData<object>): void {
    const from = String(call.metadata.get('peer')[0]);
    // The response headers tell the caller that its messages now arrive.
    call.sendMetadata(new grpc.Metadata());
    this.emit('up', from);
    call.on('data', message => this.emit('message', from, fromProtobuf(message)));
    call.on('end', () => done(null, {}));
  }
}
