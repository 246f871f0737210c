import { createServer, type Server as NetServer } from 'node:net';
import {
  type ConnectionInjector,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerInterceptor,
  type ServerUnaryCall,
  type ServerWritableStream,
  type ServiceDefinition,
  type sendUnaryData,
  type UntypedHandleCall,
} from '@grpc/grpc-js';
import { loadSync, type PackageDefinition } from '@grpc/proto-loader';
import { ReflectionService } from '@grpc/reflection';
import { HealthImplementation, protoPath } from 'grpc-health-check';
import descriptor, {
  type IDescriptorProto,
  type IFileDescriptorProto,
} from 'protobufjs/ext/descriptor/index.js';
import { ALWAYS_ANSWERED } from '../../net/client-limits.ts';
import { openPort } from '../../net/open-port.ts';
import { localStatus, unreadyReason } from '../readiness.ts';
import type { Gate, Http2Connection, LineServer } from '../lines/server.ts';
import type { Address } from '../../wire/address.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { CLIENT_SERVICES, METHODS, type Method, RAFT_SERVICE, schema, serviceOf } from '../../wire/grpc.ts';
import { type Incoming, identifyEarly, readRequest, StreamCall, serviceErrorOf, UnaryCall } from './calls.ts';
import { MOST_MESSAGE, type PeerMessages, RaftCall, readMessages } from './peer-stream.ts';

/** The most pending calls of one connection. The client holds back further ones. */
const MOST_CALLS = 256;
/**
 * Milliseconds of silence after which the server sends a keep-alive ping, and milliseconds that the client has to
 * answer it.
 */
const KEEP_ALIVE = 60_000;
const KEEP_ALIVE_TIMEOUT = 20_000;
/** Milliseconds that a shutdown waits for pending calls, as for requests on lines. */
const SHUTDOWN_TIMEOUT = 3_000;
/** The methods that are refused beyond the limit for connections. */
const FOR_CLIENTS: ReadonlySet<string> = new Set(
  METHODS.filter(({ op }) => !ALWAYS_ANSWERED.has(op)).map(({ definition }) => definition.path),
);
/** Milliseconds between two checks of the node's health. */
const CHECK = 500;

/** A pending call, which ends at its deadline. */
interface PendingCall {
  readonly deadline: number;
  readonly isAnswered: boolean;
  timeOut(): void;
}

/** Serves gRPC on connections that the `LineServer` hands over, and turns calls into requests of the service. */
export class GrpcServer implements Gate {
  readonly #server: LineServer;
  readonly #grpc: Server;
  readonly #injector: ConnectionInjector;
  readonly #admission: Admission;
  readonly #health: Health;
  readonly #http2Connections = new Map<string, Http2Connection>();
  readonly #calls = new Set<PendingCall>();
  readonly #streams = new Set<StreamCall>();
  #checkedAt = 0;
  #isEnding = false;
  #isQuiet = false;

  /** `hasPeers`: the server also accepts other nodes. */
  constructor(server: LineServer, hasPeers: boolean) {
    this.#server = server;
    this.#admission = new Admission(
      () => server.now(),
      (path, peer) => this.#refusal(path, peer),
      peer => this.#http2Connections.get(peer),
    );
    this.#health = new Health(server);
    this.#grpc = new Server({
      'grpc.enable_channelz': 0,
      'grpc.max_receive_message_length': MOST_MESSAGE,
      'grpc.max_send_message_length': -1,
      'grpc.max_concurrent_streams': MOST_CALLS,
      'grpc.keepalive_time_ms': KEEP_ALIVE,
      'grpc.keepalive_timeout_ms': KEEP_ALIVE_TIMEOUT,
      interceptors: [this.#admission.interceptor],
    });
    for (const method of METHODS) this.#register(method);
    if (hasPeers) {
      const { Converse } = serviceOf(RAFT_SERVICE);
      const definition = { Converse: { ...Converse, requestDeserialize: readMessages } };
      this.#grpc.addService(definition as ServiceDefinition, {
        Converse: (call: ServerDuplexStream<PeerMessages, PeerMessages>) => this.#converse(call),
      });
    }
    this.#health.addTo(this.#grpc);
    const services = [...CLIENT_SERVICES, ...(hasPeers ? [RAFT_SERVICE] : []), HEALTH_SERVICE];
    new ReflectionService(reflected(), { services }).addToServer(this.#grpc);
    this.#injector = this.#grpc.createConnectionInjector(ServerCredentials.createInsecure());
  }

  #register(method: Method): void {
    const { path, responseStream } = method.definition;
    const handle: UntypedHandleCall = responseStream
      ? (call: ServerWritableStream<Incoming, Buffer>) => {
          const stream = new StreamCall(
            method,
            call,
            this.#server,
            this.#http2Connections.get(call.getPeer()),
          );
          this.#begun(stream);
          if (stream.isOver) return;
          this.#streams.add(stream);
          call.once('close', () => this.#streams.delete(stream));
        }
      : (call: ServerUnaryCall<Incoming, Buffer>, done: sendUnaryData<Buffer>) => {
          this.#begun(
            new UnaryCall(method, call, done, this.#server, this.#http2Connections.get(call.getPeer())),
          );
        };
    const read = (bytes: Buffer) => readRequest(method, bytes);
    const type = responseStream ? 'serverStream' : 'unary';
    this.#grpc.register(path, handle, (bytes: Buffer) => bytes, read, type);
  }

  /** The error for a call on a connection beyond the limit for clients; undefined if the method is allowed there. */
  #refusal(path: string, peer: string): Failure | undefined {
    const connection = this.#http2Connections.get(peer);
    const { extraConnections } = this.#server;
    return connection !== undefined && extraConnections.has(connection.socket) && FOR_CLIENTS.has(path)
      ? extraConnections.refusal
      : undefined;
  }

  #begun(call: PendingCall): void {
    if (!call.isAnswered) this.#calls.add(call);
  }

  #converse(call: ServerDuplexStream<PeerMessages, PeerMessages>): void {
    const { peers } = this.#server;
    if (peers === undefined) call.destroy();
    else new RaftCall(call, peers, this.#http2Connections.get(call.getPeer()));
  }

  /** Starts to serve gRPC on a connection. */
  accept(connection: Http2Connection): void {
    const { name, socket } = connection;
    // This name is all that gRPC tells about the connection of a call, so it must be unique. Two connections have the
    // same name if a client connects from one port to two addresses of this machine.
    if (this.#http2Connections.has(name)) {
      socket.destroy();
      return;
    }
    this.#http2Connections.set(name, connection);
    socket.once('close', () => this.#http2Connections.delete(name));
    // Lines may be half-closed, but an HTTP/2 connection is over when one side has ended it. Otherwise the calls of a
    // process that was killed would go on until a keep-alive ping fails.
    socket.once('end', () => socket.end());
    this.#injector.injectConnection(socket);
  }

  sweep(now: number): void {
    for (const call of this.#calls) {
      if (call.deadline <= now) call.timeOut();
      if (call.isAnswered) this.#calls.delete(call);
    }
    this.#admission.sweep(now);
    if (this.#isEnding) this.#closeIdleConnections();
    if (now - this.#checkedAt < CHECK) return;
    this.#checkedAt = now;
    this.#health.check();
  }

  /**
   * Closes the connections whose clients have read everything. Otherwise a watch of the health service would keep them
   * open for ever. The status of a call is sent shortly after the call has ended, so a connection is closed only when
   * two checks in a row have found no call.
   */
  #closeIdleConnections(): void {
    const wasQuiet = this.#isQuiet;
    this.#isQuiet = this.#calls.size === 0 && this.#streams.size === 0;
    if (!wasQuiet || !this.#isQuiet) return;
    for (const { socket, isPeer, hasReadAll } of this.#http2Connections.values()) {
      if (!isPeer && hasReadAll) socket.end();
    }
  }

  shutDown(): void {
    this.#isEnding = true;
    this.#health.shutDown();
    for (const stream of this.#streams) stream.shutDown();
    this.#injector.drain(SHUTDOWN_TIMEOUT);
  }

  close(): void {
    this.#grpc.forceShutdown();
  }
}

/** Serves clients over gRPC on a port of its own. */
export class GrpcListener implements Gate {
  readonly #server: LineServer;
  readonly #grpc: GrpcServer;
  readonly #listener: NetServer;

  constructor(server: LineServer) {
    this.#server = server;
    this.#grpc = new GrpcServer(server, false);
    this.#listener = createServer({ noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEP_ALIVE });
    this.#listener.on('connection', socket => {
      socket.on('error', error => server.log('%s', error.message));
      this.#server.admit(socket, (ready, _protocol, isExtra) => {
        this.#server.addHttp2(ready, isExtra, connection => this.#grpc.accept(connection));
      });
    });
  }

  /** Resolves with the port that was opened, which the system chooses where the address says 0. */
  listen(address: Address): Promise<number> {
    return openPort(this.#listener, address, this.#server.log);
  }

  sweep(now: number): void {
    this.#grpc.sweep(now);
  }

  shutDown(): void {
    this.#listener.close();
    this.#grpc.shutDown();
  }

  close(): void {
    this.#grpc.close();
  }
}

/** The most calls whose request is still being received, over all connections. */
const MOST_COMING = 16_384;
/**
 * Milliseconds after which a request that is still being received counts as slow, and the most slow ones. Each may be
 * large.
 */
const SLOW = 1_000;
const MOST_SLOW = 64;
/** Milliseconds within which a request must be received, the same as for a half-sent line. */
const REQUEST_TIMEOUT = 30_000;
/** What an anonymous client is charged for a message. The reply of the reflection service is about this large. */
const MESSAGE_BYTES = 32_768;

const BUSY = failure('BUSY', 'too many requests are half-sent to this node; try again later');
const LATE = failure('TIMEOUT', `the request did not come within ${REQUEST_TIMEOUT} ms`, { definite: true });

/**
 * Limits the number and time of calls whose request is still being received. No handler knows of them yet. The calls of
 * anonymous clients count towards their own budget instead, so that they cannot displace those of users.
 */
class Admission {
  /** The start time of each call, the oldest first. */
  readonly #coming = new Map<ServerInterceptingCallInterface, number>();
  readonly #anonymous = new Map<ServerInterceptingCallInterface, number>();
  readonly #connectionOf: (peer: string) => Http2Connection | undefined;
  readonly #now: () => number;
  readonly #refusal: (path: string, peer: string) => Failure | undefined;

  /** `refusal`: the error for a client that may not call a method now; undefined if it may. */
  constructor(
    now: () => number,
    refusal: (path: string, peer: string) => Failure | undefined,
    connectionOf: (peer: string) => Http2Connection | undefined,
  ) {
    this.#connectionOf = connectionOf;
    this.#now = now;
    this.#refusal = refusal;
  }

  readonly interceptor: ServerInterceptor = (method, call) => {
    const refusal =
      this.#refusal(method.path, call.getPeer()) ?? (this.#coming.size >= MOST_COMING ? BUSY : undefined);
    if (refusal !== undefined) {
      setImmediate(() => this.#end(call, refusal));
      return unhandled(call);
    }
    const connection = this.#connectionOf(call.getPeer());
    const isAnonymous = connection?.account.isAnonymous === true;
    const calls = isAnonymous ? this.#anonymous : this.#coming;
    calls.set(call, this.#now());
    connection?.beginCall();
    return new ServerInterceptingCall(call, {
      start: next =>
        next({
          onReceiveMetadata: (metadata, receive) => {
            // Flow control holds the request back until its password is checked. It may be too large for an anonymous client.
            const check = isAnonymous ? identifyEarly(metadata, connection) : undefined;
            const proceed = () => calls.has(call) && receive(metadata);
            if (check === undefined) receive(metadata);
            else void check.then(proceed, proceed);
          },
          onReceiveMessage: (message, receive) => {
            calls.delete(call);
            connection?.chargeMessage(MESSAGE_BYTES);
            receive(message);
          },
          onCancel: () => {
            calls.delete(call);
            connection?.endCall();
          },
        }),
    });
  };

  /** Ends calls that have taken too long, and the oldest slow ones when there are too many. */
  sweep(now: number): void {
    for (const [call, since] of this.#anonymous) {
      if (now - since <= REQUEST_TIMEOUT) break;
      this.#end(call, LATE);
    }
    let excess = -MOST_SLOW;
    for (const since of this.#coming.values()) {
      if (now - since <= SLOW) break;
      excess += 1;
    }
    for (const [call, since] of this.#coming) {
      const isLate = now - since > REQUEST_TIMEOUT;
      if (!isLate && excess <= 0) return;
      this.#end(call, isLate ? LATE : BUSY);
      excess -= 1;
    }
  }

  #end(call: ServerInterceptingCallInterface, reason: Failure): void {
    this.#coming.delete(call);
    this.#anonymous.delete(call);
    call.sendStatus(serviceErrorOf(reason));
  }
}

/** A call whose request is never read. */
function unhandled(call: ServerInterceptingCallInterface): ServerInterceptingCall {
  return new ServerInterceptingCall(call, { start: () => {} });
}

const HEALTH_SERVICE = 'grpc.health.v1.Health';

const [KV, CLUSTER] = CLIENT_SERVICES;

/**
 * The standard health service (grpc.health.v1). The server itself and `Cluster` are healthy as long as they accept
 * calls. `Kv` is healthy while this node is ready, so that a load balancer chooses nodes that can answer.
 */
class Health {
  readonly #server: LineServer;
  readonly #health = new HealthImplementation({ '': 'SERVING', [CLUSTER]: 'SERVING', [KV]: 'NOT_SERVING' });
  #isServing: boolean | undefined;
  #isOver = false;

  constructor(server: LineServer) {
    this.#server = server;
  }

  addTo(server: Server): void {
    this.#health.addToServer(server);
  }

  /** Called regularly. */
  check(): void {
    if (this.#isOver) return;
    this.#tell(unreadyReason(localStatus(this.#server.service)) === undefined);
  }

  #tell(isServing: boolean): void {
    if (isServing === this.#isServing) return;
    this.#isServing = isServing;
    this.#health.setStatus(KV, isServing ? 'SERVING' : 'NOT_SERVING');
  }

  shutDown(): void {
    this.#isOver = true;
    for (const service of ['', CLUSTER, KV]) this.#health.setStatus(service, 'NOT_SERVING');
  }
}

const { FileDescriptorProto } = descriptor;

/**
 * The schemas that the reflection service shows: our own, and that of the health service. Strict clients need to know
 * which fields are `optional`, and the names of map entries. protobufjs leaves out both, so they are added here.
 */
function reflected(): PackageDefinition {
  const health = loadSync(protoPath, { keepCase: true });
  const files = [schema, health].flatMap(filesOf);
  return { files: { fileDescriptorProtos: files.map(completeFile) } } as unknown as PackageDefinition;
}

/** Each type of a package holds all files of the package. */
function filesOf(definitions: PackageDefinition): readonly Buffer[] {
  for (const definition of Object.values(definitions)) {
    if (Array.isArray(definition.fileDescriptorProtos)) return definition.fileDescriptorProtos as Buffer[];
  }
  return [];
}

function completeFile(bytes: Buffer): Buffer {
  const file = FileDescriptorProto.decode(bytes) as IFileDescriptorProto;
  for (const message of file.messageType ?? []) completeMessage(message);
  return Buffer.from(FileDescriptorProto.encode(file).finish());
}

function completeMessage(message: IDescriptorProto): void {
  for (const field of message.field ?? []) {
    const oneof = Object.hasOwn(field, 'oneofIndex') ? message.oneofDecl?.[field.oneofIndex ?? 0] : undefined;
    // An optional field is in a oneof of its own, which protobuf names after the field.
    if (oneof?.name === `_${field.name}`) Object.assign(field, { proto3Optional: true });
    const entry = message.nestedType?.find(
      nested => nested.options?.mapEntry && nested.name === field.typeName,
    );
    if (entry !== undefined && field.name !== undefined) {
      const name = field.name.replace(/(?:^|_)(.)/g, (_, letter: string) => letter.toUpperCase());
      entry.name = `${name}Entry`;
      field.typeName = entry.name;
    }
  }
  for (const nested of message.nestedType ?? []) completeMessage(nested);
}
