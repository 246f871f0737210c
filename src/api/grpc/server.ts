import type { Server as NetServer } from 'node:net';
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
import { TransientMap } from '../../collections/transient-map.ts';
import { ALWAYS_SERVED_OPS } from '../../net/client-limits.ts';
import type { Frontend, ProtocolListener } from '../../net/frontend.ts';
import type { HttpConnection } from '../../net/http-connection.ts';
import { openPort } from '../../net/open-port.ts';
import type { Address } from '../../wire/address.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { CLIENT_SERVICES, METHODS, type Method, RAFT_SERVICE, schema, serviceOf } from '../../wire/grpc.ts';
import type { PendingRequest } from '../pending-request.ts';
import { localStatus, unreadyReason } from '../readiness.ts';
import {
  type IncomingRequest,
  identifyEarly,
  readRequest,
  StreamCall,
  serviceErrorOf,
  UnaryCall,
} from './calls.ts';
import { MAX_MESSAGE_BYTES, type PeerMessages, RaftCall, readMessages } from './peer-stream.ts';

/** The HTTP/2 limit on concurrent streams. Clients queue calls beyond it. */
const MAX_CALLS_PER_CONNECTION = 256;
const KEEP_ALIVE_INTERVAL_MS = 60_000;
const KEEP_ALIVE_TIMEOUT_MS = 20_000;
/** Matches the shutdown timeout of the line protocol. */
const SHUTDOWN_TIMEOUT_MS = 3_000;
/** The methods that are rejected when the connection limit is exceeded. */
const CONNECTION_LIMITED_PATHS: ReadonlySet<string> = new Set(
  METHODS.filter(({ op }) => !ALWAYS_SERVED_OPS.has(op)).map(({ definition }) => definition.path),
);
const HEALTH_CHECK_INTERVAL_MS = 500;

/** Serves gRPC on connections that the `Frontend` hands over, and turns calls into requests of the service. */
export class GrpcServer implements ProtocolListener {
  readonly #server: Frontend;
  readonly #grpc: Server;
  readonly #injector: ConnectionInjector;
  readonly #admission: AdmissionControl;
  readonly #health: HealthService;
  readonly #http2Connections = new Map<string, HttpConnection>();
  readonly #calls = new TransientMap<PendingRequest>();
  readonly #streams = new Set<StreamCall>();
  #healthCheckedAt = 0;
  #isShuttingDown = false;
  #isIdle = false;

  /** `hasPeers`: whether to serve the peer transport as well. */
  constructor(server: Frontend, hasPeers: boolean) {
    this.#server = server;
    this.#admission = new AdmissionControl(server, this.#http2Connections);
    this.#grpc = new Server({
      'grpc.enable_channelz': 0,
      'grpc.max_receive_message_length': MAX_MESSAGE_BYTES,
      'grpc.max_send_message_length': -1,
      'grpc.max_concurrent_streams': MAX_CALLS_PER_CONNECTION,
      'grpc.keepalive_time_ms': KEEP_ALIVE_INTERVAL_MS,
      'grpc.keepalive_timeout_ms': KEEP_ALIVE_TIMEOUT_MS,
      interceptors: [this.#admission.interceptor],
    });
    for (const method of METHODS) this.#register(method);
    if (hasPeers) {
      const { Converse } = serviceOf(RAFT_SERVICE);
      const definition = { Converse: { ...Converse, requestDeserialize: readMessages } };
      this.#grpc.addService(definition as ServiceDefinition, {
        Converse: (call: ServerDuplexStream<PeerMessages, PeerMessages>) => this.#acceptPeerCall(call),
      });
    }
    this.#health = new HealthService(server, this.#grpc);
    const services = [...CLIENT_SERVICES, ...(hasPeers ? [RAFT_SERVICE] : []), HEALTH_SERVICE];
    new ReflectionService(reflectionSchema(), { services }).addToServer(this.#grpc);
    this.#injector = this.#grpc.createConnectionInjector(ServerCredentials.createInsecure());
  }

  #register(method: Method): void {
    const { path, responseStream } = method.definition;
    const handle: UntypedHandleCall = responseStream
      ? (call: ServerWritableStream<IncomingRequest, Buffer>) => {
          const stream = new StreamCall(method, call, this.#server, this.#connectionOf(call));
          this.#trackCall(stream);
          if (stream.isClosed) return;
          this.#streams.add(stream);
          call.once('close', () => this.#streams.delete(stream));
        }
      : (call: ServerUnaryCall<IncomingRequest, Buffer>, done: sendUnaryData<Buffer>) => {
          this.#trackCall(new UnaryCall(method, call, done, this.#server, this.#connectionOf(call)));
        };
    const read = (bytes: Buffer) => readRequest(method, bytes);
    const type = responseStream ? 'serverStream' : 'unary';
    this.#grpc.register(path, handle, (bytes: Buffer) => bytes, read, type);
  }

  #connectionOf(call: { getPeer(): string }): HttpConnection | undefined {
    return this.#http2Connections.get(call.getPeer());
  }

  #trackCall(call: PendingRequest): void {
    if (!call.hasReplied) this.#calls.add(call);
  }

  #acceptPeerCall(call: ServerDuplexStream<PeerMessages, PeerMessages>): void {
    const { peers, clock, ledger } = this.#server;
    if (peers === undefined) call.destroy();
    else new RaftCall(call, peers, this.#connectionOf(call), clock, ledger.accounts.peers);
  }

  accept(connection: HttpConnection): void {
    const { name, socket } = connection;
    // gRPC identifies a call's connection only by the client's address and port, so these must be unique. They can
    // collide if a client connects from one port to two addresses of this machine.
    if (this.#http2Connections.has(name)) {
      socket.destroy();
      return;
    }
    this.#http2Connections.set(name, connection);
    socket.once('close', () => this.#http2Connections.delete(name));
    // Unlike a line connection, HTTP/2 cannot be half-closed. Without this, the calls of a killed process would
    // linger until a keep-alive ping fails.
    socket.once('end', () => socket.end());
    this.#injector.injectConnection(socket);
  }

  sweep(now: number): void {
    for (const [id, call] of this.#calls) {
      if (call.deadline <= now) call.timeOut();
      if (call.hasReplied) this.#calls.delete(id);
    }
    this.#admission.sweep(now);
    if (this.#isShuttingDown) this.#closeIdleConnections();
    if (now - this.#healthCheckedAt < HEALTH_CHECK_INTERVAL_MS) return;
    this.#healthCheckedAt = now;
    this.#health.check();
  }

  /**
   * During shutdown, closes connections whose clients have read everything, which a health watch would otherwise keep
   * open. A call's status is sent shortly after it ends, so this waits for two consecutive sweeps without calls.
   */
  #closeIdleConnections(): void {
    const wasIdle = this.#isIdle;
    this.#isIdle = this.#calls.size === 0 && this.#streams.size === 0;
    if (!wasIdle || !this.#isIdle) return;
    for (const { socket, isPeer, hasReadAll } of this.#http2Connections.values()) {
      if (!isPeer && hasReadAll) socket.end();
    }
  }

  shutDown(): void {
    this.#isShuttingDown = true;
    this.#health.shutDown();
    for (const stream of this.#streams) stream.shutDown();
    this.#injector.drain(SHUTDOWN_TIMEOUT_MS);
  }

  close(): void {
    this.#grpc.forceShutdown();
  }
}

/** Serves clients over gRPC on a port of its own. */
export class GrpcListener implements ProtocolListener {
  readonly #server: Frontend;
  readonly #grpc: GrpcServer;
  readonly #listener: NetServer;

  constructor(server: Frontend) {
    this.#server = server;
    this.#grpc = new GrpcServer(server, false);
    this.#listener = server.platform.network.createServer({
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: KEEP_ALIVE_INTERVAL_MS,
    });
    this.#listener.on('connection', socket => {
      socket.on('error', error => server.log('%s', error.message));
      this.#server.admit(socket, (readySocket, _protocol, isOverflow) => {
        this.#server.addHttpConnection(readySocket, isOverflow, connection => this.#grpc.accept(connection));
      });
    });
  }

  /** Resolves with the bound port. */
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

/** The limit on calls whose request is still being received, across all connections. */
const MAX_RECEIVING_CALLS = 16_384;
/** A request that takes this long to arrive counts as slow. Slow requests are limited, since each may be large. */
const SLOW_REQUEST_MS = 1_000;
const MAX_SLOW_REQUESTS = 64;
/** Matches the line protocol's timeout for a partially received line. */
const REQUEST_TIMEOUT_MS = 30_000;
/** The bytes charged to an anonymous client per message: about the size of a reflection reply. */
const ANONYMOUS_MESSAGE_COST_BYTES = 32_768;

const BUSY_FAILURE = failure('BUSY', 'too many partially received requests; try again later');
const TIMEOUT_FAILURE = failure('TIMEOUT', `the request was not received within ${REQUEST_TIMEOUT_MS} ms`, {
  definite: true,
});

/**
 * Limits the number and duration of calls whose request is still being received, which no handler has seen yet.
 * Anonymous calls count towards their own budget instead, so that they cannot displace those of users.
 */
class AdmissionControl {
  /** The start time of each call, the oldest first. */
  readonly #receivingSince = new Map<ServerInterceptingCallInterface, number>();
  readonly #anonymousReceivingSince = new Map<ServerInterceptingCallInterface, number>();
  readonly #server: Frontend;
  readonly #connections: ReadonlyMap<string, HttpConnection>;

  constructor(server: Frontend, connections: ReadonlyMap<string, HttpConnection>) {
    this.#server = server;
    this.#connections = connections;
  }

  #rejectionFor(path: string, connection: HttpConnection | undefined): Failure | undefined {
    const { overflowConnections } = this.#server;
    const isOverflow = connection !== undefined && overflowConnections.has(connection.socket);
    if (isOverflow && CONNECTION_LIMITED_PATHS.has(path)) return overflowConnections.rejection;
    return this.#receivingSince.size >= MAX_RECEIVING_CALLS ? BUSY_FAILURE : undefined;
  }

  readonly interceptor: ServerInterceptor = (method, call) => {
    const connection = this.#connections.get(call.getPeer());
    const rejection = this.#rejectionFor(method.path, connection);
    if (rejection !== undefined) {
      this.#server.clock.soon(() => this.#end(call, rejection));
      // The request is never read.
      return new ServerInterceptingCall(call, { start: () => {} });
    }
    const isAnonymous = connection?.account.isAnonymous === true;
    const calls = isAnonymous ? this.#anonymousReceivingSince : this.#receivingSince;
    calls.set(call, this.#server.now());
    connection?.beginCall();
    return new ServerInterceptingCall(call, {
      start: next =>
        next({
          onReceiveMetadata: (metadata, receive) => {
            // Verify the password before reading the request, which may be too large for an anonymous client.
            const check = isAnonymous ? identifyEarly(metadata, connection) : undefined;
            const proceed = () => calls.has(call) && receive(metadata);
            if (check === undefined) receive(metadata);
            else void check.then(proceed, proceed);
          },
          onReceiveMessage: (message, receive) => {
            calls.delete(call);
            connection?.chargeMessage(ANONYMOUS_MESSAGE_COST_BYTES);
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
    for (const [call, since] of this.#anonymousReceivingSince) {
      if (now - since <= REQUEST_TIMEOUT_MS) break;
      this.#end(call, TIMEOUT_FAILURE);
    }
    let excessSlowCalls = -MAX_SLOW_REQUESTS;
    for (const since of this.#receivingSince.values()) {
      if (now - since <= SLOW_REQUEST_MS) break;
      excessSlowCalls += 1;
    }
    for (const [call, since] of this.#receivingSince) {
      const isTimedOut = now - since > REQUEST_TIMEOUT_MS;
      if (!isTimedOut && excessSlowCalls <= 0) return;
      this.#end(call, isTimedOut ? TIMEOUT_FAILURE : BUSY_FAILURE);
      excessSlowCalls -= 1;
    }
  }

  #end(call: ServerInterceptingCallInterface, reason: Failure): void {
    this.#receivingSince.delete(call);
    this.#anonymousReceivingSince.delete(call);
    call.sendStatus(serviceErrorOf(reason));
  }
}

const HEALTH_SERVICE = 'grpc.health.v1.Health';

const [KV_SERVICE, CLUSTER_SERVICE] = CLIENT_SERVICES;

/**
 * The standard health service (grpc.health.v1). The server itself and `Cluster` are healthy as long as they accept
 * calls. `Kv` is healthy while this node is ready, so that a load balancer picks nodes that can serve.
 */
class HealthService {
  readonly #server: Frontend;
  readonly #health = new HealthImplementation({
    '': 'SERVING',
    [CLUSTER_SERVICE]: 'SERVING',
    [KV_SERVICE]: 'NOT_SERVING',
  });
  #isServing: boolean | undefined;
  #isShutDown = false;

  constructor(server: Frontend, grpc: Server) {
    this.#server = server;
    this.#health.addToServer(grpc);
  }

  check(): void {
    if (this.#isShutDown) return;
    const isServing = unreadyReason(localStatus(this.#server.service)) === undefined;
    if (isServing === this.#isServing) return;
    this.#isServing = isServing;
    this.#health.setStatus(KV_SERVICE, isServing ? 'SERVING' : 'NOT_SERVING');
  }

  shutDown(): void {
    this.#isShutDown = true;
    for (const service of ['', CLUSTER_SERVICE, KV_SERVICE]) this.#health.setStatus(service, 'NOT_SERVING');
  }
}

const { FileDescriptorProto } = descriptor;

/**
 * The schemas that the reflection service shows: our own, and that of the health service. Strict clients need to know
 * which fields are `optional`, and the names of map entries. protobufjs leaves out both, so they are added here.
 */
function reflectionSchema(): PackageDefinition {
  const health = loadSync(protoPath, { keepCase: true });
  const files = [schema, health].flatMap(filesOf);
  return { files: { fileDescriptorProtos: files.map(patchFileDescriptor) } } as unknown as PackageDefinition;
}

/** Every type definition carries the file descriptors of its whole package. */
function filesOf(definitions: PackageDefinition): readonly Buffer[] {
  for (const definition of Object.values(definitions)) {
    if (Array.isArray(definition.fileDescriptorProtos)) return definition.fileDescriptorProtos as Buffer[];
  }
  return [];
}

function patchFileDescriptor(bytes: Buffer): Buffer {
  const file = FileDescriptorProto.decode(bytes) as IFileDescriptorProto;
  for (const message of file.messageType ?? []) patchMessageDescriptor(message);
  return Buffer.from(FileDescriptorProto.encode(file).finish());
}

function patchMessageDescriptor(message: IDescriptorProto): void {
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
  for (const nested of message.nestedType ?? []) patchMessageDescriptor(nested);
}
