import type { Clock } from '../../src/ports/clock.ts';
import { Call } from './call.ts';
import type { Link, Reply } from './link.ts';
import type { Outbox } from './outbox.ts';

/** How much longer a node may take to admit the client, once the client has turned to the next address. */
const ADMISSION_TIMEOUT_MS = 10_000;

interface Admission {
  readonly deadline: number;
  /** The pending `status` request; undefined until the connection is open. */
  probe: Call | undefined;
}

/** Whether this reply to a probe shows that the node has finished the handshake and the login. */
export function showsAdmission(reply: Reply): boolean {
  return reply.ok || (reply.error as { retry?: unknown } | null)?.retry !== true;
}

/**
 * The new connections whose nodes have not admitted the client in time.
 *
 * A busy node looks like a frozen one until it responds. Waiting for it would delay every failover, and closing the
 * connection would put the client at the end of the next node's queue, again and again. So the client dials the next
 * address, keeps this connection too, and uses whichever node sends its status first.
 */
export class SlowLinks {
  readonly #clock: Clock;
  readonly #outbox: Outbox;
  readonly #admissions = new Map<Link, Admission>();

  constructor(clock: Clock, outbox: Outbox) {
    this.#clock = clock;
    this.#outbox = outbox;
  }

  /**
   * When the oldest connection was dialled that is not open yet, but may be soon: it waits for its lookup or its TLS
   * handshake, or has not had its whole connect timeout since. Undefined if there is none.
   */
  get openingSince(): number | undefined {
    const now = this.#clock.now();
    const isOpening = ({ wasOpen, isAccepted, dialledAt, resolvedAt = dialledAt, connectTimeoutMs }: Link) =>
      !wasOpen && (isAccepted === true || now - resolvedAt <= connectTimeoutMs);
    return [...this.#admissions.keys()].find(isOpening)?.dialledAt;
  }

  /** Of the connections to one address, only the first and the latest are kept, since each costs a busy node a login. */
  add(link: Link, probe: Call | undefined): void {
    const [, ...later] = [...this.#admissions.keys()].filter(({ name }) => name === link.name);
    for (const other of later) this.delete(other);
    this.#admissions.set(link, { deadline: this.#clock.now() + ADMISSION_TIMEOUT_MS, probe });
  }

  has(link: Link): boolean {
    return this.#admissions.has(link);
  }

  probeOf(link: Link): Call | undefined {
    return this.#admissions.get(link)?.probe;
  }

  /** Asks for the node's status, with all the time that the connection has left. */
  sendProbe(link: Link): void {
    const admission = this.#admissions.get(link);
    if (admission === undefined) return;
    const now = this.#clock.now();
    const timeout = Math.max(1, Math.ceil(admission.deadline - now));
    admission.probe = new Call(this.#clock, { op: 'status', fields: {}, timeout, isInternal: true });
    this.#outbox.sendImmediately(admission.probe, link, now);
  }

  /** The first probe times out at the node if the login before it takes long. That node is still admitting the client. */
  handleRejection(link: Link, { error }: Reply): void {
    const { probe, deadline = 0 } = this.#admissions.get(link) ?? {};
    const hasTimeLeft = probe !== undefined && probe.deadline < deadline;
    if (hasTimeLeft && (error as { code?: unknown }).code === 'TIMEOUT') this.sendProbe(link);
    else this.delete(link);
  }

  /** Stops waiting for this node. The caller closes the connection, unless it still needs it. */
  delete(link: Link): void {
    const probe = this.probeOf(link);
    if (probe !== undefined) link.inFlight.delete(probe.id);
    this.#admissions.delete(link);
  }

  deleteOverdue(now: number): void {
    for (const [link, { deadline }] of this.#admissions) if (deadline <= now) this.delete(link);
  }
}
