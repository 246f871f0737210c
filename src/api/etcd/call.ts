import { setImmediate as turn } from 'node:timers/promises';
import type { Frontend } from '../../net/frontend.ts';
import type { HttpConnection } from '../../net/http-connection.ts';
import type { Client, Identity } from '../../ports/requests.ts';
import type { Work } from '../../state/store.ts';
import type { Request } from '../../wire/ops.ts';
import type { Success } from '../../wire/reply.ts';
import type { Status } from '../../wire/status.ts';
import type { EtcdError } from './errors.ts';
import type { ResponseHeader } from './schema.ts';

/** One call of an etcd client, over gRPC or over HTTP with JSON. */
export interface Call {
  /** Who calls: the certificate of the client, and the login of its token. */
  readonly identity: Identity;
  /** In milliseconds of `performance.now()`; infinite if the client has set none. */
  readonly deadline: number;
  /** The connection, for the list of clients and for backpressure. */
  readonly connection: HttpConnection;
  /**
   * Calls the listener once when the client cancels the call, or its connection closes. A call can have several. Returns
   * a function that removes the listener: the requests of a long stream must not add up.
   */
  onCancelled(listener: () => void): () => void;
}

/** A call with one reply. */
export interface UnaryCall extends Call {
  /**
   * Backpressure: resolves when there is room for a reply with the results of these requests. Undefined if the call need
   * not wait, since the reply is small or has its room already.
   */
  reserveReply(requests: readonly Request[]): Promise<void> | undefined;
}

/** A call with any number of messages in both directions. */
export interface StreamCall<Request, Reply> extends Call {
  /** Set during the call of the method, so that no message is missed. */
  onMessage(listener: (message: Request) => void): void;
  /** Calls the listener when the client sends no more. */
  onEnd(listener: () => void): void;
  /**
   * Sends a message. `shared`: more of its fields, as an object that is also sent to other clients. It is encoded once for all
   * of them.
   */
  send(message: Reply, shared?: Partial<Reply>): void;
  /** The name of the call's encoding. Calls with the same one can share what `encodeItems` returns. */
  readonly encoding: string;
  /** Encodes some items of a list in a message, for `sendWithItems`. */
  encodeItems(list: keyof Reply & string, items: readonly object[]): Buffer;
  /** Sends a message with a list that is too long to encode in one go. */
  sendWithItems(message: Reply, list: keyof Reply & string, chunks: readonly Buffer[]): void;
  /** Backpressure: true while the client has much unread. */
  readonly isFull: boolean;
  /** Calls the listener each time when `isFull` has become false. */
  onDrain(listener: () => void): void;
  /** Ends the call, with an error if there is one. Messages that were sent before arrive first. */
  end(error?: EtcdError): void;
}

/** A method with one reply. What it throws, the client gets as an error. */
export type UnaryMethod<Request, Reply> = (request: Request, call: UnaryCall) => Promise<Reply>;
/** A method whose request or reply is a stream. */
export type StreamingMethod<Request, Reply> = (call: StreamCall<Request, Reply>) => void;

/** The methods of a service by their names, such as `Range`. */
// biome-ignore lint/suspicious/noExplicitAny: each method has messages of its own.
export type Service = Readonly<Record<string, UnaryMethod<any, any> | StreamingMethod<any, any>>>;

/** The node, as the services of etcd see it. */
export interface EtcdNode {
  readonly server: Frontend;
  /**
   * Sends a request of the line protocol, after the checks that a line has, and resolves with its successful outcome.
   * Rejects with an `EtcdError`, also when the client has cancelled the call. `client`: gets the notifications of a watch.
   */
  send(request: Request, call: Call, client?: Client): Promise<Success>;
  /** What `status` says of this node. It needs no login, so none of it may go to a client without one. */
  readonly status: Status;
  /**
   * The revision after the latest one, if this node can tell without its leader: it has applied all that clients of this port
   * know of, and needs nobody's rights. Otherwise undefined.
   */
  readonly nextRevision: number | undefined;
  /** The header of a reply at this revision. */
  header(revision: number): ResponseHeader;
}

/** The same caller, for requests that are finished although the client has cancelled its call. */
export function withoutCancellation({ identity, connection }: Call): Call {
  return { identity, connection, deadline: Number.POSITIVE_INFINITY, onCancelled: () => () => {} };
}

/** Does long work step by step, so that others get their turn. Resolves with undefined if `isCancelled` becomes true before. */
export async function runInSteps<Result>(
  work: Work<Result>,
  isCancelled = () => false,
): Promise<Result | undefined> {
  while (!isCancelled()) {
    const step = work.next();
    if (step.done === true) return step.value;
    await turn();
  }
  return undefined;
}
