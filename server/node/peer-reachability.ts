import type { Clock } from '../../src/ports/clock.ts';
import { SILENT_MEMBER_WARNING_MS } from '../../src/wire/limits.ts';
import { type Notice, notice } from '../../src/wire/notice.ts';
import type { DialFailure } from '../peers/peers.ts';
import type { TransportListener } from '../ports/transport.ts';
import type { Connections } from './events.ts';

interface Links extends Pick<Connections, 'isUp' | 'isRejected'> {
  readonly dialFailures: readonly DialFailure[];
}

/**
 * Distinguishes a running peer whose name or address does not work from a peer that is down. An open connection from
 * the peer does not prove that it runs, since a frozen process or a power failure leaves the connection open. The peer
 * must also have connected or sent a message while this node's link to it was down.
 */
export class PeerReachability implements Connections {
  readonly #id: string;
  readonly #clock: Clock;
  readonly #links: () => Links;
  /** When each peer was first heard on its current connection, although the link to it was down. */
  readonly #oneWaySince = new Map<string, number>();

  constructor(id: string, clock: Clock, links: () => Links) {
    this.#id = id;
    this.#clock = clock;
    this.#links = links;
  }

  /** Returns a listener that notes which peers are heard, and passes everything on. */
  observe<Message>(listener: Required<TransportListener<Message>>): TransportListener<Message> {
    return {
      onMessage: (from, message) => {
        this.#onHeard(from);
        listener.onMessage(from, message);
      },
      // Called for a new connection in either direction.
      onLinkUp: peer => {
        this.#oneWaySince.delete(peer);
        this.#onHeard(peer);
        listener.onLinkUp(peer);
      },
      onLinkDown: (peer, wasUp) => listener.onLinkDown(peer, wasUp),
      onPeerAccepted: peer => listener.onPeerAccepted(peer),
      onPeerSuspected: peer => listener.onPeerSuspected(peer),
    };
  }

  #onHeard(peer: string): void {
    if (!this.isUp(peer) && !this.#oneWaySince.has(peer)) this.#oneWaySince.set(peer, this.#clock.now());
  }

  isUp(peer: string): boolean {
    return this.#links().isUp(peer);
  }

  isRejected(peer: string): boolean {
    return this.#links().isRejected(peer);
  }

  hasAddressProblem(peer: string): boolean {
    return this.#links().dialFailures.some(
      failure => failure.id === peer && this.#noticeOf(failure) !== undefined,
    );
  }

  get notices(): readonly Notice[] {
    return this.#links().dialFailures.flatMap(failure => this.#noticeOf(failure) ?? []);
  }

  #noticeOf({ id, address, cause, reason, since, isConnectedInbound }: DialFailure): Notice | undefined {
    if (!this.#hasLasted(since)) return undefined;
    if (cause === 'unresolved') return unresolvedNotice(this.#id, { id, address, reason });
    const isRunning = isConnectedInbound && this.#hasLasted(this.#oneWaySince.get(id));
    if (cause !== 'unreachable' || !isRunning) return undefined;
    const problem = `${id} is connected to ${this.#id}, but ${this.#id} cannot reach it at its advertised address ${address}`;
    const hint = `check that ${id} listens there, and any firewall or proxy between them`;
    return notice('peer-unreachable', `${problem} (${reason}): ${hint}`);
  }

  #hasLasted(since: number | undefined): boolean {
    return since !== undefined && this.#clock.now() - since >= SILENT_MEMBER_WARNING_MS;
  }
}

/**
 * The notice for a peer whose host name does not resolve. The cause may be a stopped peer and not DNS, since Docker and
 * Kubernetes remove the name of a stopped container.
 */
export function unresolvedNotice(
  node: string,
  { id, address, reason }: Pick<DialFailure, 'id' | 'address' | 'reason'>,
): Notice {
  const hint = `check the name and DNS, or start ${id} if its name exists only while it runs`;
  return notice(
    'peer-unresolved',
    `${node} cannot resolve ${address}, the address of ${id} (${reason}): ${hint}`,
  );
}
