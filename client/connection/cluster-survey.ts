import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { AddressList } from './addresses.ts';
import { type ClusterId, clusterIdOf, isSameCluster } from './cluster-identity.ts';
import type { DialledAddress, Link, Reply } from './link.ts';
import type { Ask, Question } from './link-roles.ts';

/** How long requests may be delayed while the client asks its other addresses for their cluster. */
export const SURVEY_TIMEOUT_MS = 500;
/** The timeout is counted in timer ticks, so that an event-loop stall cannot expire it before the replies are read. */
const SURVEY_TICKS = 20;

/** The cluster that responds at an address. */
export interface Sighting extends ClusterId {
  readonly address: string;
  readonly hasLeader: boolean;
}

/** The cluster in a reply to `status`; undefined if the node does not know one, or was removed from it. */
export function sightingOf(address: string, status: Reply): Sighting | undefined {
  const id = status.ok && status.removed !== true ? clusterIdOf(status) : undefined;
  return id && { ...id, address, hasLeader: status.ok && status.leader != null };
}

/**
 * The addresses that one node's status does not confirm as members of its cluster, and which must therefore be asked.
 * A leader confirms its active members. A follower cannot tell which are active, so it confirms all of them, or none
 * if it reports a problem. A client of a healthy cluster thus opens no extra connection.
 */
export function unconfirmedAddresses(
  addresses: AddressList,
  ownAddress: string,
  status: Reply,
): DialledAddress[] {
  const members: readonly ({ readonly address?: unknown; readonly active?: unknown } | null)[] =
    status.ok && Array.isArray(status.members) ? status.members : [];
  const hasNotice = status.ok && status.notice !== undefined;
  const activeMembers = members.filter(member => member?.active ?? !hasNotice);
  return addresses.except([ownAddress, ...activeMembers.map(member => String(member?.address))]);
}

/** What a client does after it has compared the node that it is connected to with its other addresses. */
export type Verdict =
  /** No other cluster responds. */
  | { readonly kind: 'proceed' }
  /** Another cluster responds, but it or the connected one has no leader, as after `restore` and `recover`. */
  | { readonly kind: 'warn'; readonly other: Sighting }
  /** The cluster that the client has used so far still works at another address. */
  | { readonly kind: 'return'; readonly other: Sighting }
  /** Two clusters accept writes, and the client cannot tell which is the intended one. */
  | { readonly kind: 'reject'; readonly other: Sighting };

/** `knownCluster`: the cluster that the client has used so far. */
export function verdictOn(
  ownSighting: Sighting,
  others: readonly Sighting[],
  knownCluster: ClusterId | undefined,
): Verdict {
  const otherClusters = others.filter(other => !isSameCluster(ownSighting, other));
  const withLeader = otherClusters.filter(({ hasLeader }) => hasLeader);
  const previous = withLeader.find(other => knownCluster !== undefined && isSameCluster(knownCluster, other));
  if (previous !== undefined) return { kind: 'return', other: previous };
  const hasLeader = [ownSighting, ...others].some(
    sighting => sighting.hasLeader && isSameCluster(ownSighting, sighting),
  );
  if (hasLeader && withLeader[0] !== undefined) return { kind: 'reject', other: withLeader[0] };
  return otherClusters[0] === undefined ? { kind: 'proceed' } : { kind: 'warn', other: otherClusters[0] };
}

export function describeClusters(first: Sighting, other: Sighting): string {
  const describe = ({ address, cluster, origin, hasLeader }: Sighting): string =>
    `${address} belongs to cluster ${cluster} (${origin === undefined ? '' : `origin ${origin}, `}${hasLeader ? 'has a leader' : 'no leader'})`;
  return `the addresses lead to two clusters: ${describe(first)}, and ${describe(other)}`;
}

/** Asks several addresses for their status, each over a connection of its own. */
export class ClusterSurvey {
  readonly #links: Set<Link>;
  readonly #sightings: Sighting[] = [];
  readonly #timer: Timer;
  readonly #onDone: (sightings: readonly Sighting[]) => void;

  /** Calls `onDone` once, when every address has replied or failed, or after the timeout. */
  constructor(
    clock: Clock,
    addresses: readonly DialledAddress[],
    ask: Ask,
    timeoutMs: number,
    onDone: (sightings: readonly Sighting[]) => void,
  ) {
    this.#onDone = onDone;
    const question: Question = {
      op: 'status',
      timeout: timeoutMs,
      onAnswer: (link, reply) => this.#handleAnswer(link, reply),
      onClose: link => this.#forget(link),
    };
    this.#links = new Set(addresses.map(address => ask(address, question)));
    let ticksLeft = SURVEY_TICKS;
    this.#timer = clock.every(timeoutMs / SURVEY_TICKS, () => {
      ticksLeft -= 1;
      if (ticksLeft === 0) this.#finish();
    });
  }

  #handleAnswer(link: Link, reply: Reply): void {
    const sighting = sightingOf(link.name, reply);
    if (sighting !== undefined) this.#sightings.push(sighting);
    link.destroy('was surveyed');
    this.#forget(link);
  }

  #forget(link: Link): void {
    if (this.#links.delete(link) && this.#links.size === 0) this.#finish();
  }

  #finish(): void {
    this.cancel();
    this.#onDone(this.#sightings);
  }

  /** Closes the connections without calling `onDone`. */
  cancel(): void {
    this.#timer.stop();
    const links = [...this.#links];
    this.#links.clear();
    for (const link of links) link.destroy('was surveyed');
  }
}
