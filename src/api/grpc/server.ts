import type { ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import {
  type ConnectionInjector,
  type Metadata,
  Server,
  ServerCredentials,
  type ServerInterceptor,
  type ServerUnaryCall,
  type ServerWritableStream,
  type ServiceDefinition,
  type sendUnaryData,
  type UntypedHandleCall,
} from '@grpc/grpc-js';
import { hasRoom } from '../../memory/room.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import { TOO_MANY_REQUESTS } from '../../net/client-limits.ts';
import type { Frontend, ProtocolListener } from '../../net/frontend.ts';
import { ALWAYS_SERVED_OPS } from '../../net/urgency.ts';
import type { Address } from '../../wire/address.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import { CLIENT_SERVICES, METHODS, type Method, RAFT_SERVICE, serviceOf } from '../../wire/grpc.ts';
import {
  KEEP_ALIVE_INTERVAL_MS,
  KEEP_ALIVE_TIMEOUT_MS,
  MAX_GRPC_CALLS_PER_CONNECTION,
  SHUTDOWN_TIMEOUT_MS,
} from '../../wire/limits.ts';
import { admittedCalls, GrpcAdmission, rejectCall } from './admission.ts';
import { type AdmittedCall, IncomingRequest, ServerStreamingCall, serveUnary } from './calls.ts';
import { Decompressor } from './decompression.ts';
import { IncomingCall, MAX_MESSAGE_BYTES, type PeerStream } from './peer-stream.ts';
import { addReflection, HEALTH_SERVICE, HealthService } from './standard-services.ts';
import { guardStreams } from './stream-guard.ts';

/** The methods that are rejected when the connection limit is exceeded, or the heap is short. */
const CONNECTION_LIMITED_PATHS: ReadonlySet<string> = new Set(
  METHODS.filter(({ op }) => !ALWAYS_SERVED_OPS.has(op)).map(({ definition }) => definition.path),
);
/** A lease must not end because other calls have taken the memory. */
const RENEW_PATH = METHODS.find(({ op }) => op === 'renew')?.definition.path;
const HEALTH_CHECK_INTERVAL_MS = 500;

/** Serves gRPC on connections that the `Frontend` hands over, and turns calls into requests of the service. */
export class GrpcServer implements ProtocolListener {
  readonly #server: Frontend;
  readonly #grpc: Server;
  readonly #injector: ConnectionInjector;
  readonly #health: HealthService;
  /** The admission state of each connection, by the `address:port` that gRPC's `getPeer` returns. */
  readonly #admissions = new Map<string, GrpcAdmission>();
  readonly #decompressor: Decompressor;
  #healthCheckedAt = 0;
  #isShuttingDown = false;
  /** Whether the last sweep of a shutdown found no calls. */
  #isIdle = false;

  /** `hasPeers`: whether to serve the main port, and the peer transport on it. */
  constructor(server: Frontend, hasPeers: boolean) {
    this.#server = server;
    this.#decompressor = new Decompressor(server.clock);
    this.#grpc = new Server({
      'grpc.enable_channelz': 0,
      'grpc.max_receive_message_length': MAX_MESSAGE_BYTES,
      'grpc.max_send_message_length': -1,
      'grpc.max_concurrent_streams': MAX_GRPC_CALLS_PER_CONNECTION,
      'grpc.keepalive_time_ms': KEEP_ALIVE_INTERVAL_MS,
      'grpc.keepalive_timeout_ms': KEEP_ALIVE_TIMEOUT_MS,
      interceptors: [this.#intercept],
    });
    guardStreams(this.#grpc, {
      onRejected: stream => this.#onRejectedStream(stream),
      onManyChunks: stream => this.#onManyChunks(stream),
    });
    for (const method of METHODS) this.#register(method);
    if (hasPeers) {
      server.acceptHttp2 = this.#accept;
      const { Converse } = serviceOf(RAFT_SERVICE);
      const definition = { Converse: { ...Converse, requestDeserialize: (bytes: Buffer) => bytes } };
      this.#grpc.addService(definition as ServiceDefinition, {
        Converse: (call: PeerStream) => this.#acceptPeerCall(call),
      });
    }
    this.#health = new HealthService(server, this.#grpc);
    const services = [...CLIENT_SERVICES, ...(hasPeers ? [RAFT_SERVICE] : []), HEALTH_SERVICE];
    addReflection(this.#grpc, services);
    this.#injector = this.#grpc.createConnectionInjector(ServerCredentials.createInsecure());
  }

  #register(method: Method): void {
    const { path, responseStream } = method.definition;
    const handle: UntypedHandleCall = responseStream
      ? (call: ServerWritableStream<IncomingRequest, Buffer>) =>
          void new ServerStreamingCall(method, admissionOf(call), call)
      : (call: ServerUnaryCall<IncomingRequest, Buffer>, done: sendUnaryData<Buffer>) =>
          serveUnary(method, admissionOf(call), call, done);
    const read = (bytes: Buffer) => new IncomingRequest(bytes);
    const type = responseStream ? 'serverStream' : 'unary';
    this.#grpc.register(path, handle, (bytes: Buffer) => bytes, read, type);
  }

  readonly #intercept: ServerInterceptor = ({ path }, call) => {
    const { clock } = this.#server;
    const admission = this.#admissions.get(call.getPeer());
    if (admission === undefined || admission.connection.socket.destroyed)
      return rejectCall(call, failure('SHUTTING_DOWN', 'the connection has closed'), clock);
    const rejection = findRejection(path, admission.connection);
    if (rejection !== undefined || admission.connection.flow.lacksCallMemory)
      disconnectIfOverloaded(admission.connection);
    if (rejection !== undefined) return rejectCall(call, rejection, clock);
    this.#decompressor.takeOver(call);
    return admission.admit(call);
  };

  #admissionOfStream({ session }: ServerHttp2Stream): GrpcAdmission | undefined {
    return session && this.#admissions.get(nameOf(session.socket));
  }

  /** No account charges the chunks, so even a single call can fill the heap with them. */
  #onManyChunks(stream: ServerHttp2Stream): void {
    const connection = this.#admissionOfStream(stream)?.connection;
    if (connection?.role !== 'peer' && !hasRoom()) connection?.socket.destroy();
  }

  #onRejectedStream(stream: ServerHttp2Stream): void {
    const admission = this.#admissionOfStream(stream);
    if (admission === undefined) return;
    admission.chargeUntilClosed(stream);
    disconnectIfOverloaded(admission.connection);
  }

  #acceptPeerCall(call: PeerStream): void {
    const { peers, ledger } = this.#server;
    if (peers === undefined) call.destroy();
    else new IncomingCall(call, peers, admissionOf(call).connection, ledger);
  }

  /** Opens a port for clients. Resolves with the bound port. */
  listen(address: Address): Promise<number> {
    return this.#server.openPort(address, { alpn: 'h2', main: this.#accept, http2: this.#accept });
  }

  readonly #accept = (connection: ClientConnection): GrpcAdmission => {
    const { socket } = connection;
    const admission = new GrpcAdmission(this.#server, connection);
    // gRPC identifies a call's connection only by the client's address and port, so these must be unique. They can
    // collide if a client connects from one port to two addresses of this machine.
    const name = nameOf(socket);
    if (this.#admissions.has(name)) {
      socket.destroy();
      return admission;
    }
    this.#admissions.set(name, admission);
    socket.once('close', () => this.#admissions.delete(name));
    // Unlike a line connection, HTTP/2 cannot be half-closed. Without this, the calls of a killed process would
    // linger until a keep-alive ping fails.
    socket.once('end', () => socket.end());
    this.#injector.injectConnection(socket);
    return admission;
  };

  sweep(now: number): void {
    if (this.#isShuttingDown) this.#closeIdleConnections();
    if (now - this.#healthCheckedAt < HEALTH_CHECK_INTERVAL_MS) return;
    this.#healthCheckedAt = now;
    this.#health.check();
  }

  /**
   * During shutdown, closes the connections whose clients have read everything. gRPC would keep a connection open for as
   * long as its client watches the health service. A call's final status is sent shortly after the call ends, so this
   * waits for two consecutive sweeps without calls.
   */
  #closeIdleConnections(): void {
    const wasIdle = this.#isIdle;
    const connections = Array.from(this.#admissions.values(), ({ connection }) => connection);
    this.#isIdle =
      this.#server.timedRequests.size === 0 && connections.every(({ receivers }) => receivers.size === 0);
    if (!wasIdle || !this.#isIdle) return;
    for (const { role, flow, socket } of connections)
      if (role !== 'peer' && flow.unreadBytes === 0) socket.end();
  }

  shutDown(): void {
    this.#isShuttingDown = true;
    this.#health.shutDown();
    this.#injector.drain(SHUTDOWN_TIMEOUT_MS);
  }

  close(): void {
    this.#grpc.forceShutdown();
  }
}

function nameOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}:${remotePort}`;
}

/** grpc-js cannot make a call wait, and even a rejected one takes memory until all sockets have been read. */
function disconnectIfOverloaded({ role, flow, socket }: ClientConnection): void {
  if (role !== 'peer' && !flow.control.heapGuard.admit('brief')) socket.destroy();
}

/** Why a new call is not admitted. It counts as lasting work, so that a client gets `BUSY` before it is disconnected. */
function findRejection(path: string, { overflow, flow }: ClientConnection): Failure | undefined {
  if (!CONNECTION_LIMITED_PATHS.has(path)) return undefined;
  if (overflow !== undefined) return overflow.rejection;
  return path === RENEW_PATH || flow.control.heapGuard.admit('lasting') ? undefined : TOO_MANY_REQUESTS;
}

function admissionOf({ metadata }: { readonly metadata: Metadata }): AdmittedCall {
  return admittedCalls.get(metadata) as AdmittedCall;
}
