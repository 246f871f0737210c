import { isObject } from '../../src/wire/json.ts';
import type { OpName, Request } from '../../src/wire/ops.ts';
import type { Outcome } from '../../src/wire/reply.ts';

/** Carries a client's request to another node. */
export interface Forward {
  readonly type: 'forward';
  readonly number: number;
  readonly timeoutMs: number;
  readonly request: Request;
  /** The term in which the sender believes the receiver to be leader. A write is executed only in that term. */
  readonly term?: number | undefined;
  /** The login id of the requesting user (see `state/access.ts`). The receiver checks its permissions. */
  readonly login?: number | undefined;
  /** The name in the certificate of a client without a user. */
  readonly certificateName?: string | undefined;
  /** The sender takes a large result from its own log (see `RequestForwarder.onApplied`). */
  readonly largeResult?: true | undefined;
  /** The request renews leases, and need not wait for the sender's earlier requests. */
  readonly overtakes?: true | undefined;
  /** Equal for the writes of one pipeline, and 0 without one. If it is missing, all writes keep their order. */
  readonly pipeline?: number | undefined;
}

/** Carries the outcome of a forwarded request back. */
export interface Forwarded {
  readonly type: 'forwarded';
  readonly number: number;
  /** The operation of the request, since gRPC has a reply type for each. */
  readonly op: OpName;
  readonly outcome: Outcome;
}

export type ForwardMessage = Forward | Forwarded;

type Header = Readonly<Record<string, unknown>>;

/** The header of the message's frame. In the peer protocol, the timeout is `patience` and the certificate name `who`. */
export function encodeForwardMessage(message: ForwardMessage): Header {
  if (message.type === 'forwarded') return { ...message };
  const { type, number, timeoutMs, request, term, login, certificateName } = message;
  const { pipeline, largeResult, overtakes } = message;
  const who = certificateName;
  return { type, number, patience: timeoutMs, request, term, login, who, pipeline, largeResult, overtakes };
}

/** Returns undefined unless the header is a valid envelope. The request in it is validated when it is handled. */
export function decodeForwardMessage(header: Header): ForwardMessage | undefined {
  if (!Number.isSafeInteger(header.number)) return undefined;
  if (header.type === 'forwarded')
    return isObject(header.outcome) && 'ok' in header.outcome && typeof header.outcome.ok === 'boolean'
      ? (header as unknown as Forwarded)
      : undefined;
  const { type, number, patience: timeoutMs, request, term, login, who: certificateName } = header;
  const { pipeline, largeResult, overtakes } = header;
  const isValid =
    type === 'forward' &&
    Number.isFinite(timeoutMs) &&
    isObject(request) &&
    (term === undefined || Number.isSafeInteger(term)) &&
    (login === undefined || Number.isSafeInteger(login)) &&
    (certificateName === undefined || typeof certificateName === 'string');
  if (!isValid) return undefined;
  const forward = {
    type,
    number,
    timeoutMs,
    request,
    term,
    login,
    certificateName,
    pipeline,
    largeResult,
    overtakes,
  };
  return forward as Forward;
}
