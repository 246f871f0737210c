import type { Socket } from 'node:net';
import { type Failure, failure } from '../../../src/wire/errors.ts';
import {
  BinaryKeyError,
  decodeInt64,
  type Fields,
  fromMessage,
  lengthDelimitedFields,
  type Message,
  messageTypeOf,
  RAFT_SERVICE,
  serviceOf,
  toMessage,
  validateEncoding,
} from '../../../src/wire/grpc.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import type { Ledger } from '../../memory/ledger.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import type { PeerAcceptor, PeerConnection, PeerSession } from '../../net/security.ts';
import { MAX_PEER_MESSAGE_BYTES } from '../../peers/frames.ts';
import { Outbox } from '../../peers/outbox.ts';
import { logger } from '../../ports/events.ts';
import type { Frame } from '../../ports/transport.ts';
import { errorOf, MAX_MESSAGE_BYTES, type NativeCall } from './native-call.ts';

const PART_BYTES = 4_194_304;

/** A batch of Raft messages in one gRPC message. */
export interface PeerMessages {
  readonly messages?: readonly Message[];
  /** Instead of messages: the next bytes of a batch that exceeds `MAX_MESSAGE_BYTES`. */
  readonly part?: Buffer;
  readonly last?: boolean;
}

const converseMethod = serviceOf(RAFT_SERVICE).Converse;
if (converseMethod === undefined) throw new Error('the schema has no peer method');
/** The only method of the service between nodes. */
export const CONVERSE_METHOD = converseMethod;

const PEER_MESSAGE = messageTypeOf('PeerMessage');
const FORWARD_VARIANT = PEER_MESSAGE.variants.get('forward');
/** Marks a forwarded request whose encoding is invalid. */
const DECODE_ERROR = Symbol('decode error');
const FAILURE = messageTypeOf('Failure');
const ANY_REPLY = messageTypeOf('AnyReply');

/** The message types that may be sent back on the stream that carried their request. */
const REPLY_TYPES: ReadonlySet<unknown> = new Set([
  'appended',
  'append-refused',
  'heartbeat-answer',
  'read-index-answer',
  'vote',
  'installed',
  'forwarded',
  'replicated',
]);

/** Encodes a batch as one gRPC message, or as several if it is too large. */
export function encodeBatch(messages: readonly Message[]): Buffer[] {
  const bytes = CONVERSE_METHOD.requestSerialize({ messages });
  if (bytes.length <= MAX_MESSAGE_BYTES) return [bytes];
  const parts: Buffer[] = [];
  for (let start = 0; start < bytes.length; start += PART_BYTES) {
    const end = start + PART_BYTES;
    parts.push(
      CONVERSE_METHOD.requestSerialize({ part: bytes.subarray(start, end), last: end >= bytes.length }),
    );
  }
  return parts;
}

/**
 * Decodes a peer's messages. The protobuf decoder skips unknown fields, but in a request forwarded by a newer
 * version, such a field could be a write condition. Such requests are therefore rejected, as on the line transport.
 */
export function readMessages(bytes: Buffer): PeerMessages {
  const decoded = CONVERSE_METHOD.requestDeserialize(bytes) as PeerMessages;
  if (!decoded.messages?.some(({ forward }) => forward !== undefined)) return decoded;
  const parts = [...lengthDelimitedFields(bytes)];
  const messages = decoded.messages.map((message, index) => {
    const decodeError = message.forward === undefined ? undefined : findDecodeError(parts[index]?.content);
    return decodeError === undefined ? message : { ...message, [DECODE_ERROR]: decodeError };
  });
  return { messages };
}

/** Why the bytes of a forwarded request are invalid; undefined if they are valid. */
function findDecodeError(bytes: Buffer = Buffer.alloc(0)): string | undefined {
  try {
    for (const { number, content } of lengthDelimitedFields(bytes))
      if (number === FORWARD_VARIANT?.number && FORWARD_VARIANT.messageType !== undefined)
        validateEncoding(FORWARD_VARIANT.messageType, content);
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

/** Encodes a frame. Throws if the frame has a field that the protobuf schema lacks. */
export function encodeFrame(frame: Frame): Message {
  try {
    return encodeFields(frame);
  } catch (error) {
    const { type, number } = frame.header;
    if (!(error instanceof BinaryKeyError) || (type !== 'forward' && type !== 'forwarded')) throw error;
    // A protobuf string cannot hold a key that is not UTF-8, so such a message travels as JSON.
    return { [type]: { number, json: Buffer.from(JSON.stringify(frame.header)) } };
  }
}

function encodeFields(frame: Frame): Message {
  const { header, bytes } = frame;
  if (header.type === 'forwarded') return { forwarded: encodeForwarded(header) };
  const lines = bytes?.map(line => line.subarray(0, -1)) ?? frame.lines.map(line => Buffer.from(line));
  return toMessage(PEER_MESSAGE, lines.length === 0 ? header : { ...header, lines });
}

export function decodeFrame(message: Message): Frame {
  const { json } = (message.forward ?? message.forwarded ?? {}) as Message;
  if (Buffer.isBuffer(json)) return { header: { ...JSON.parse(json.toString()) }, lines: [] };
  const { lines = [], ...header } = fromMessage(PEER_MESSAGE, message);
  if (header.type === 'forwarded')
    return { header: decodeForwarded(message.forwarded as Message), lines: [] };
  const decodeError = (message as { readonly [DECODE_ERROR]?: string })[DECODE_ERROR];
  // The error becomes the name of a field, so that validation rejects the request for an unknown field and quotes it.
  if (decodeError !== undefined) header.request = { ...(header.request as Fields), [decodeError]: true };
  return { header, lines: (lines as Buffer[]).map(line => line.toString()) };
}

/** Each operation's reply has its own protobuf type. All errors share one type, with their details as JSON. */
function encodeForwarded({ number, op, outcome }: Readonly<Fields>): Message {
  const result = outcome as Outcome;
  if (result.ok) {
    const { ok, ...reply } = result;
    return { number, reply: toMessage(ANY_REPLY, { ...reply, op }) };
  }
  const { code, message, definite, retry, ...details } = result.error;
  const error = { code, message, definite, retry, details: JSON.stringify(details) };
  return { number, error: toMessage(FAILURE, error) };
}

function decodeForwarded({ number = 0, reply, error }: Message): Fields {
  const type = 'forwarded';
  if (error !== undefined) {
    const { details, ...rest } = fromMessage(FAILURE, error as Message);
    const parsedDetails = JSON.parse(String(details) || '{}') as object;
    const outcome = { ok: false, error: { ...parsedDetails, ...rest } as unknown as Failure };
    return { type, number: decodeInt64(number), outcome };
  }
  const { op, ...fields } = fromMessage(ANY_REPLY, (reply ?? {}) as Message);
  return { type, number: decodeInt64(number), op, outcome: { ok: true, ...fields } };
}

/** Converts a handshake message to JSON fields. Unset fields are omitted. */
export function decodeHandshake(message: Message = {}): Fields {
  return Object.fromEntries(Object.entries(message).map(([name, content]) => [name, decodeInt64(content)]));
}

const log = logger('grpc');

/** An inbound call from a peer: the handshake, then Raft messages. It carries replies until this node has a link too. */
export class IncomingCall implements PeerConnection {
  readonly #call: NativeCall;
  readonly #acceptor: PeerAcceptor;
  readonly #connection: ClientConnection;
  readonly #outbox: Outbox<Message>;
  #session: PeerSession | undefined;
  readonly #parts: Buffer[] = [];
  #isClosed = false;

  constructor(call: NativeCall, acceptor: PeerAcceptor, ledger: Ledger) {
    const { connection } = call;
    this.#call = call;
    this.#acceptor = acceptor;
    this.#connection = connection;
    this.#outbox = new Outbox(encodeFrame, connection.clock, ledger.accounts.peers);
    call.onMessage(bytes => this.#onMessage(bytes as Buffer));
    call.onCancelled(() => this.#markClosed());
    call.onEnd(() => {
      this.#markClosed();
      call.end();
    });
  }

  get socket(): Socket {
    return this.#connection.socket;
  }

  get bytesReceived(): number {
    return this.#connection.bytesReceived;
  }

  sendReply(frame: Frame): boolean {
    return !this.#isClosed && REPLY_TYPES.has(frame.header.type) && this.#outbox.send(frame);
  }

  destroy(): void {
    this.#reject({ ok: false, error: failure('CLUSTER_MISMATCH', 'the peer stream is closed; reconnect') });
  }

  #onMessage(bytes: Buffer): void {
    try {
      this.#receiveAll(this.#decode(() => readMessages(bytes)) ?? {});
    } catch (error) {
      // Raft may have found a broken invariant. That must stop the node, and the server would end only this call.
      process.nextTick(() => {
        throw error;
      });
      throw error;
    }
  }

  #receiveAll({ messages = [], part, last = false }: PeerMessages): void {
    if (part !== undefined) this.#receivePart(part, last);
    for (const message of messages) {
      if (this.#isClosed) return;
      if (this.#session === undefined) this.#handleHandshake(message);
      else this.#receive(this.#session, message);
    }
  }

  #receivePart(part: Buffer, isLast: boolean): void {
    const batch = this.#decode(() => {
      if (this.#session === undefined || this.#isClosed) throw new Error('a part outside a session');
      const count = this.#parts.push(part);
      if (part.length > PART_BYTES || count * PART_BYTES > MAX_PEER_MESSAGE_BYTES)
        throw new Error('too large');
      return isLast ? readMessages(Buffer.concat(this.#parts.splice(0))) : undefined;
    });
    if (batch !== undefined) this.#receiveAll({ messages: batch.messages ?? [] });
  }

  #receive(session: PeerSession, message: Message): void {
    const frame = this.#decode(() => decodeFrame(message));
    if (frame !== undefined) session.receive(frame);
  }

  /** Ends the call if `decode` throws. */
  #decode<Result>(decode: () => Result): Result | undefined {
    try {
      return decode();
    } catch (error) {
      log('a peer sent an invalid message (%s); ending its call', error);
      this.destroy();
      return undefined;
    }
  }

  #handleHandshake({ greeting }: Message): void {
    const handshake = { ...decodeHandshake(greeting as Message | undefined), op: 'peer' };
    const { outcome, session, isUnfinished } = this.#acceptor.accept(handshake, this);
    if (outcome.ok && isUnfinished) {
      this.#call.send({ messages: [{ welcome: { challenge: outcome.challenge } }] });
      return;
    }
    if (session === undefined || !outcome.ok) {
      this.#reject(outcome);
      return;
    }
    const { node, cluster, protocol, incarnation, control, statement, mac } = outcome;
    const welcome = { node, cluster, protocol, incarnation, control, statement, mac };
    this.#session = session;
    this.#connection.becomePeer();
    // The handshake reply (`welcome`) must precede any queued messages.
    this.#call.send({ messages: [{ welcome }] });
    this.#outbox.open((messages, done) => {
      this.#call.send({ messages });
      this.#call.whenSent(done);
    });
  }

  #reject(outcome: Outcome): void {
    if (this.#isClosed) return;
    this.#markClosed();
    this.#call.end(outcome.ok ? undefined : errorOf(outcome.error));
  }

  #markClosed(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#outbox.close();
    this.#session?.onClosed();
  }
}
