import type { Clock } from '../../../src/ports/clock.ts';
import type { Request } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import type { Status } from '../../../src/wire/status.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import type { Frontend } from '../../net/frontend.ts';
import type { Client, Identity } from '../../ports/requests.ts';
import type { Work } from '../../state/work.ts';
import { type EtcdError, errorFromFailure } from './errors.ts';
import type { LeaseIds } from './lease-ids.ts';
import type { ResponseHeader } from './schema.ts';

/** One call of an etcd client, over gRPC or over HTTP with JSON. */
export interface Call {
  /** The caller's identity, from the client certificate and the auth token. */
  readonly identity: Identity;
  /** On the node's clock; infinite if the client has set no deadline. */
  readonly deadline: number;
  /** The connection that carries this call, and tracks the client's statistics and memory use. */
  readonly connection: ClientConnection;
  /** etcd's `hasleader` metadata: the call fails if this node has no leader. */
  readonly needsLeader?: boolean;
  /** The size of a unary call's request as protobuf. It is computed on each access. */
  readonly requestBytes?: number;
  /** Exempts the requests of this call from the user's rate limit (see `asFollowUp`). */
  readonly isFollowUp?: boolean;
  /** A node that is short of memory rejects the requests of this call last. */
  readonly isUrgent?: boolean;
  /** Replaces the size limit for the replies to the requests of this call (see `withReplyLimit`). */
  readonly maxReplyBytes?: number;
  /**
   * Registers a listener for when the client cancels the call or disconnects, and calls it at once if that has happened.
   * Returns a function that removes it, so that listeners do not accumulate on a long-lived stream.
   */
  onCancelled(listener: () => void): () => void;
}

export interface UnaryCall extends Call {
  /** Passes the translated request to admission. Resolves in its turn; undefined if it need not wait. */
  beforeServing(request: Request): Promise<void> | undefined;
  /** Encodes the `tail` of a `SplitReply`. Only gRPC calls have it, since protobuf messages can be concatenated. */
  encodeTail?(fields: object): Buffer;
}

/** A unary reply in two parts: a `head` for this client, and an encoded `tail` that other clients receive too. */
export class SplitReply {
  readonly head: object;
  readonly tail: Buffer;

  constructor(head: object, tail: Buffer) {
    this.head = head;
    this.tail = tail;
  }
}

/** A call with any number of messages in both directions. */
export interface StreamCall<Request, Reply> extends Call {
  /**
   * Must be called synchronously by the method, so that no message is missed. A message stays charged to the memory
   * ledger until the listener's promise resolves. Delivery pauses while too many messages are pending.
   */
  onMessage(listener: (message: Request) => Promise<void> | void): void;
  /** Fires when the client half-closes the stream. */
  onEnd(listener: () => void): void;
  /** `shared` holds additional fields that other clients receive too, so they are encoded only once. */
  send(message: Reply, shared?: Partial<Reply>): void;
  /** The name of the call's encoding. Calls with the same encoding can share the result of `encodeItems`. */
  readonly encoding: string;
  /** Encodes one chunk of the repeated field `list`, for `sendWithItems`. */
  encodeItems(list: keyof Reply & string, items: readonly object[]): Buffer;
  /**
   * Sends `message` with its repeated field `list` made up of chunks from `encodeItems`, which may be empty and have
   * `bytes` in total. Each step writes one chunk, and no other message may be sent between the steps.
   */
  sendWithItems(
    message: Reply,
    list: keyof Reply & string,
    chunks: Iterable<Buffer>,
    bytes: number,
  ): Work<void>;
  /** Runs `steps`, which write to the call, only as fast as the client reads. Later messages queue behind them. */
  sendPaced(steps: Work<void>): void;
  readonly isPacing: boolean;
  /** Backpressure: true while the client is behind on reading. */
  readonly isFull: boolean;
  readonly isStalled: boolean;
  /** Calls the listener whenever `isFull` becomes false. */
  onDrain(listener: () => void): void;
  /** Ends the call, with an error if there is one. Messages that were sent before arrive first. */
  end(error?: EtcdError): void;
}

/** A unary method. Any exception is sent to the client as an error. */
export type UnaryMethod<Request, Reply> = (request: Request, call: UnaryCall) => Promise<Reply>;
export type StreamingMethod<Request, Reply> = (call: StreamCall<Request, Reply>) => void;

/** The methods of one of etcd's gRPC services, by their names, such as `Range`. */
// biome-ignore lint/suspicious/noExplicitAny: each method has messages of its own.
export type EtcdService = Readonly<Record<string, UnaryMethod<any, any> | StreamingMethod<any, any>>>;

/** The interface through which the etcd services use this node. */
export interface EtcdNode {
  readonly server: Frontend;
  readonly clock: Clock;
  readonly leaseIds: LeaseIds;
  /**
   * Validates and executes a request of the line protocol. Rejects with an `EtcdError` if it fails or the call is
   * cancelled. `client` receives the notifications of a watch.
   */
  send<Sent extends Request>(request: Sent, call: Call, client?: Client): Promise<ReplyOf<Sent['op']>>;
  /** The node's status, read without authentication. It must not be exposed to anonymous clients. */
  readonly status: Status;
  /**
   * The revision after the last one that this node has applied. Undefined if a client has already seen a later revision
   * in a reply of this node, which happens when the leader's reply to a write arrives before its log entry is applied.
   */
  readonly nextRevision: number | undefined;
  header(revision: number): ResponseHeader;
}

/** Resolves once this node has applied everything committed so far, or rejects with an `EtcdError`. */
export async function catchUp({ server }: EtcdNode): Promise<void> {
  const failure = await server.service.catchUp();
  if (failure !== undefined) throw errorFromFailure(failure);
}

/** A copy of the call that ignores cancellation, for requests that must complete. */
export function withoutCancellation({ identity, connection }: Call, { isFollowUp = false } = {}): Call {
  return {
    identity,
    connection,
    deadline: Number.POSITIVE_INFINITY,
    isFollowUp,
    onCancelled: () => () => {},
  };
}

/**
 * A Lock or Campaign call sends several requests. It sends those after the first with this copy of the call, which
 * ignores cancellation and the user's rate limit, so that it can always finish or undo its work.
 */
export function asFollowUp(call: Call): Call {
  return withoutCancellation(call, { isFollowUp: true });
}

/** A copy of the call whose requests do not count against the user's rate limit. */
export function withoutRateLimit(call: Call): Call {
  return { ...copyOf(call), isFollowUp: true };
}

/** A copy of the call whose reads return no more than this. */
export function withReplyLimit(call: Call, maxReplyBytes: number): Call {
  return { ...copyOf(call), maxReplyBytes };
}

function copyOf(call: Call): Call {
  return {
    ...withoutCancellation(call),
    deadline: call.deadline,
    onCancelled: listener => call.onCancelled(listener),
  };
}

/** A copy of the call with all permissions, for reading what etcd shows to more users than raftline does. */
export function withNodeIdentity(call: Call): Call {
  return { ...withoutCancellation(call), identity: { node: '' } };
}
