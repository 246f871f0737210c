/* Why the connector keeps a link. Each link has exactly one role. */
import type { Clock } from '../../src/ports/clock.ts';
import { Call } from './call.ts';
import type { DialledAddress, Link, Reply } from './link.ts';

/** How much longer a node may take to admit the client, once the client has turned to the next address. */
const ADMISSION_TIMEOUT_MS = 10_000;

/**
 * - `current`: new requests use it.
 * - `left`: the client has moved on, and closes it once its last reply has arrived.
 * - `slow`: see `SlowAdmission`.
 * - `candidate`: it only asks another node one question.
 */
export type LinkRole =
  | { readonly is: 'current' | 'left' }
  | SlowAdmission
  | { readonly is: 'candidate'; readonly question: Question };

/** A request to a node that the client does not use, over a link of its own. */
export interface Question {
  readonly op: 'hello' | 'status';
  readonly timeout: number;
  /** The link stays open until the one who has asked destroys it, or moves the client to it. */
  onAnswer(link: Link, reply: Reply): void;
  onClose(link: Link): void;
}

export type Ask = (address: DialledAddress, question: Question) => Link;

/** Whether this reply to a probe shows that the node has finished the handshake and the login. */
export function showsAdmission(reply: Reply): boolean {
  return reply.ok || (reply.error as { retry?: unknown } | null)?.retry !== true;
}

/** Whether a link may open soon: it waits for its lookup or TLS handshake, or has not had its connect timeout since. */
export function isOpening(link: Link, now: number): boolean {
  const { wasOpen, isAccepted, dialledAt, resolvedAt = dialledAt, connectTimeoutMs } = link;
  return !wasOpen && (isAccepted === true || now - resolvedAt <= connectTimeoutMs);
}

/**
 * The role of a new link whose node has not admitted the client in time.
 *
 * A busy node looks like a frozen one until it responds. Waiting for it would delay every failover, and closing the
 * link would put the client at the end of the next node's queue, again and again. So the client dials the next address,
 * keeps this link too, and uses whichever node sends its status first.
 */
export class SlowAdmission {
  readonly is = 'slow';
  readonly deadline: number;
  /** The pending `status` request; undefined until the link is open. */
  probe: Call | undefined;

  constructor(now: number, probe: Call | undefined) {
    this.deadline = now + ADMISSION_TIMEOUT_MS;
    this.probe = probe;
  }

  /** A new `status` request, with all the time that the link has left. */
  renewProbe(clock: Clock): Call {
    const timeout = Math.max(1, Math.ceil(this.deadline - clock.now()));
    this.probe = new Call(clock, { op: 'status', fields: {}, timeout, isInternal: true });
    return this.probe;
  }

  /** The first probe times out at the node if the login before it takes long. That node is still admitting the client. */
  outlasts({ error }: Reply): boolean {
    const hasTimeLeft = this.probe !== undefined && this.probe.deadline < this.deadline;
    return hasTimeLeft && (error as { code?: unknown }).code === 'TIMEOUT';
  }
}
