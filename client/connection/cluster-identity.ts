import { setMaxListeners } from 'node:events';
import type { Success } from '../../src/wire/reply.ts';
import type { ClientError } from '../errors.ts';
import type { Reply } from './link.ts';

/** From this stage on, every cluster has an `origin`, so a node that reports none has not learned it yet. */
const FIRST_STAGE_WITH_ORIGIN = 8;

/** The cluster that a node belongs to, from its reply to `status`. */
export interface ClusterId {
  readonly cluster: unknown;
  readonly origin: unknown;
}

/** The cluster in a reply to `status`; undefined if the node has none, or does not know its origin yet. */
export function clusterIdOf({ cluster, origin, stage }: Success): ClusterId | undefined {
  const lacksOrigin = origin === undefined && Number(stage) >= FIRST_STAGE_WITH_ORIGIN;
  return typeof cluster !== 'string' || lacksOrigin ? undefined : { cluster, origin };
}

export function isSameCluster(a: ClusterId, b: ClusterId): boolean {
  const isSameOrigin = a.origin === b.origin || a.origin === undefined || b.origin === undefined;
  return a.cluster === b.cluster && isSameOrigin;
}

/**
 * - `same`: the node is the first one, or belongs to the same cluster as earlier nodes.
 * - `replaced`: it belongs to another cluster.
 * - `uninitialised`: it belongs to no cluster.
 * - `unknown`: it cannot tell yet.
 */
export type ClusterVerdict = 'same' | 'replaced' | 'uninitialised' | 'unknown';

/**
 * The cluster that a client uses. Between two connections, another cluster may have taken its place at the same
 * addresses: it was restored from a backup, recovered without a majority, or started from scratch. Then the client's
 * revisions, leases and sessions are invalid.
 */
export class ClusterIdentity {
  #identity: ClusterId | undefined;
  #clusterReplaced = newReplacementController();

  get isKnown(): boolean {
    return this.#identity !== undefined;
  }

  /** The cluster that the client has used so far. */
  get current(): ClusterId | undefined {
    return this.#identity;
  }

  /** Aborted when the cluster has been replaced. Later reads of this property return a new signal. */
  get clusterReplaced(): AbortSignal {
    return this.#clusterReplaced.signal;
  }

  /** Handles a node's reply to `status`. A permanent error counts as `same`, since nothing more can be learned. */
  observeStatus(reply: Reply): ClusterVerdict {
    if (!reply.ok) return (reply.error as { retry?: unknown } | null)?.retry === true ? 'unknown' : 'same';
    const { cluster, origin, role, stage } = reply;
    if (role === 'uninitialised') return 'uninitialised';
    if (origin === undefined && Number(stage) >= FIRST_STAGE_WITH_ORIGIN) return 'unknown';
    const previous = this.#identity;
    const isSame = previous === undefined || isSameCluster(previous, { cluster, origin });
    this.#identity = { cluster, origin: origin ?? (isSame ? previous?.origin : undefined) };
    return isSame ? 'same' : 'replaced';
  }

  /** Aborts the `clusterReplaced` signal with `reason`, and creates a fresh signal. */
  markReplaced(reason: ClientError): void {
    const previousController = this.#clusterReplaced;
    this.#clusterReplaced = newReplacementController();
    previousController.abort(reason);
  }
}

function newReplacementController(): AbortController {
  const clusterReplaced = new AbortController();
  // Each lease adds a listener, so disable Node's warning about too many listeners.
  setMaxListeners(0, clusterReplaced.signal);
  return clusterReplaced;
}
