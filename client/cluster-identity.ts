import { setMaxListeners } from 'node:events';
import { FEATURE_LEVEL } from '../src/wire/feature-levels.ts';
import type { Success } from '../src/wire/reply.ts';
import type { ClientError } from './errors.ts';

/** From this stage on every cluster has an `origin`. A node without one does not know it yet. */
export const ALWAYS_HAS_ORIGIN = 8;

/** The cluster that a node belongs to, from its answer to `status`. */
interface Told {
  readonly cluster: unknown;
  readonly origin: unknown;
}

/** The highest level of the cluster that makes a difference to this client. */
const HIGHEST_USED = Math.max(FEATURE_LEVEL.sessionAck, FEATURE_LEVEL.listByAge);

/**
 * The cluster that a client uses. Between two connections, another cluster may have taken its place at the same
 * addresses: it was restored from a backup, recovered without a majority, or started from scratch. Then the client's
 * revisions, leases and sessions are invalid.
 */
export class ClusterIdentity {
  #told: Told | undefined;
  #level = 0;
  #clusterReplaced = newSignal();

  /** Whether a node has named the cluster yet. */
  get isKnown(): boolean {
    return this.#told !== undefined;
  }

  /** The level that the cluster has at least, from the last answer of a node. */
  get level(): number {
    return this.#level;
  }

  /** Whether the level may rise, and the client can then use more: after an upgrade, and soon after the first start. */
  get mayRise(): boolean {
    return this.#level > 0 && this.#level < HIGHEST_USED;
  }

  /**
   * Aborted, with the reason, when another cluster has taken the place of this one. From then on there is a new signal.
   */
  get clusterReplaced(): AbortSignal {
    return this.#clusterReplaced.signal;
  }

  /**
   * Handles the answer of a node to `status`. True if the node is the first one, or belongs to the same cluster as
   * earlier nodes. False if it belongs to another cluster. Undefined if the node does not know its cluster yet.
   */
  hear({ cluster, origin, role, stage, level }: Success): boolean | undefined {
    if (role === 'uninitialised') return undefined;
    if (origin === undefined && Number(stage) >= ALWAYS_HAS_ORIGIN) return undefined;
    this.#level = Number(level ?? 0);
    const before = this.#told;
    const isSameOrigin = origin === before?.origin || origin === undefined || before?.origin === undefined;
    const isSame = before === undefined || (cluster === before.cluster && isSameOrigin);
    this.#told = { cluster, origin: origin ?? (isSame ? before?.origin : undefined) };
    return isSame;
  }

  /** Aborts the signal with a reason, and makes a new one. */
  replaced(reason: ClientError): void {
    const over = this.#clusterReplaced;
    this.#clusterReplaced = newSignal();
    over.abort(reason);
  }
}

function newSignal(): AbortController {
  const clusterReplaced = new AbortController();
  // Each lease adds a listener.
  setMaxListeners(0, clusterReplaced.signal);
  return clusterReplaced;
}
