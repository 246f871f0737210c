import type { ServerHttp2Stream } from 'node:http2';
import {
  type Metadata,
  ServerInterceptingCall,
  type ServerInterceptingCallInterface as TransportCall,
} from '@grpc/grpc-js';
import { COSTS } from '../../memory/admission.ts';
import { CallFlow } from '../../memory/call-flow.ts';
import type { ClientConnection, ConnectionHandler } from '../../net/client-connection.ts';
import type { Frontend } from '../../net/frontend.ts';
import type { Clock } from '../../ports/clock.ts';
import { type Failure, failure, RaftlineError } from '../../wire/errors.ts';
import { PARTIAL_REQUEST_TIMEOUT_MS } from '../../wire/limits.ts';
import { type AdmittedCall, serviceErrorOf } from './calls.ts';
import { MAX_MESSAGE_BYTES } from './peer-stream.ts';

/** The estimated memory of one grpc-js session, and of one call. */
const SESSION_BYTES = 16_384;
const CALL_BYTES = 16_384;
/** The bytes charged to an anonymous client per message: about the size of a reflection reply. */
const ANONYMOUS_MESSAGE_COST_BYTES = 32_768;
/** A request that takes this long to arrive counts as slow, and may be rejected when memory is short. */
const SLOW_REQUEST_MS = 1_000;

const BUSY_FAILURE = failure('BUSY', 'too many partially received requests; try again later');
const TIMEOUT_FAILURE = failure(
  'TIMEOUT',
  `the request was not received within ${PARTIAL_REQUEST_TIMEOUT_MS} ms`,
  {
    definite: true,
  },
);

/** A call's metadata is the only object that both its interceptor and its handler see. */
export const admittedCalls = new WeakMap<Metadata, AdmittedCall>();

/**
 * Authenticates the calls of one connection, and charges them to the memory ledger before any handler sees them.
 * grpc-js hides its buffers, so the size of partial requests is inferred from the bytes that the socket has read.
 */
export class GrpcAdmission implements ConnectionHandler {
  readonly connection: ClientConnection;
  readonly #server: Frontend;
  /** The start time of each call that is still waiting for its request, oldest first. */
  readonly #receivingSince = new Map<TransportCall, number>();
  /** The part of the socket's `bytesRead` that grpc-js is known to hold no longer. */
  #deliveredBytes = 0;
  #reservedBytes = 0;

  constructor(server: Frontend, connection: ClientConnection) {
    this.#server = server;
    this.connection = connection;
    connection.protocol = 'grpc';
    connection.flow.setBufferedBytes(SESSION_BYTES);
  }

  /** For a stream that never becomes a call. It still takes memory until its reply has been sent. */
  chargeUntilClosed(stream: ServerHttp2Stream): void {
    const flow = new CallFlow(this.connection.flow, CALL_BYTES);
    stream.once('close', () => flow.close());
  }

  admit(call: TransportCall): ServerInterceptingCall {
    const { connection } = this;
    const flow = new CallFlow(connection.flow, CALL_BYTES);
    this.#receivingSince.set(call, connection.clock.now());
    return new ServerInterceptingCall(call, {
      start: next =>
        next({
          // Authenticate before reading the request, which may exceed the memory limit for anonymous clients.
          onReceiveMetadata: (metadata, receive) => {
            const proceed = (caller: AdmittedCall['caller']): void => {
              admittedCalls.set(metadata, {
                server: this.#server,
                connection,
                flow,
                admission: flow.admit(COSTS.grpc),
                caller,
              });
              if (this.#receivingSince.has(call)) receive(metadata);
            };
            const caller = connection.authenticate(metadata.get('authorization')[0]?.toString());
            clear(metadata);
            if (!(caller instanceof Promise)) proceed(caller);
            else caller.then(proceed, error => proceed(failure('INTERNAL', `internal error: ${error}`)));
          },
          onReceiveMessage: (message, receive) => {
            this.#receivingSince.delete(call);
            this.#deliveredBytes += message.size ?? 0;
            if (this.#reservedBytes > 0) this.#reservePartialRequests(true);
            if (connection.isAnonymous) flow.addState(ANONYMOUS_MESSAGE_COST_BYTES);
            if (message instanceof RaftlineError) call.sendStatus(serviceErrorOf(message.failure));
            else receive(message);
          },
          // Also called at the end of a successful call, when the client has read the whole reply.
          onCancel: () => {
            const wasReceiving = this.#receivingSince.delete(call);
            if (wasReceiving || flow.requestBytes > 0) flow.abandon();
            flow.close();
          },
        }),
    });
  }

  /** Ends calls whose request takes too long, and the oldest slow ones while memory is short. */
  sweep(now: number): void {
    for (const [call, since] of this.#receivingSince) {
      if (now - since <= SLOW_REQUEST_MS) break;
      const isTimedOut = now - since > PARTIAL_REQUEST_TIMEOUT_MS;
      if (!isTimedOut && this.#reservePartialRequests(true) && !this.connection.flow.lacksCallMemory) return;
      this.#receivingSince.delete(call);
      call.sendStatus(serviceErrorOf(isTimedOut ? TIMEOUT_FAILURE : BUSY_FAILURE));
    }
    this.#reservePartialRequests(false);
  }

  /**
   * Reserves memory for partially received requests, and returns false if they do not fit. For a client that has logged
   * in, it reserves only if `isSlow` says that a request is overdue. Other requests are about to be delivered anyway.
   */
  #reservePartialRequests(isSlow: boolean): boolean {
    const { socket, flow, isAnonymous } = this.connection;
    // A client can keep sending after a call's first message, and grpc-js buffers that too. So for an anonymous client,
    // count every open call, not only those that still wait for their request.
    const calls = isAnonymous ? flow.calls.bytes / CALL_BYTES : this.#receivingSince.size;
    if (calls === 0) this.#deliveredBytes = socket.bytesRead;
    const bufferedBytes = Math.min(socket.bytesRead - this.#deliveredBytes, calls * MAX_MESSAGE_BYTES);
    const bytes = isSlow || isAnonymous ? Math.max(0, bufferedBytes) : 0;
    if (bytes < this.#reservedBytes) flow.requests.release(this.#reservedBytes - bytes);
    if (bytes > this.#reservedBytes && !flow.requests.reserve(bytes - this.#reservedBytes)) return false;
    this.#reservedBytes = bytes;
    return true;
  }
}

/** Ends a call without reading its request. */
export function rejectCall(call: TransportCall, reason: Failure, clock: Clock): ServerInterceptingCall {
  clock.soon(() => call.sendStatus(serviceErrorOf(reason)));
  return new ServerInterceptingCall(call, { start: next => next({ onReceiveMetadata: clear }) });
}

/** grpc-js keeps the metadata for as long as its call. A binary header of 30 kB may have 10,000 values, each a buffer. */
function clear(metadata: Metadata): void {
  for (const name of Object.keys(metadata.toJSON())) metadata.remove(name);
}
