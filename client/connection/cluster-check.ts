import type { Clock } from '../../src/ports/clock.ts';
import type { AddressList } from './addresses.ts';
import type { Call } from './call.ts';
import { type ClusterId, isSameCluster } from './cluster-identity.ts';
import {
  ClusterSurvey,
  describeClusters,
  SURVEY_TIMEOUT_MS,
  sightingOf,
  unconfirmedAddresses,
  verdictOn,
} from './cluster-survey.ts';
import type { Link, Reply } from './link.ts';
import type { Ask } from './link-roles.ts';
import { warn } from './notifications.ts';

/**
 * Why to abandon a connection. `return`: the cluster that the client has used so far still runs at `otherAddress`.
 * `reject`: the addresses lead to two clusters that both have a leader.
 */
export interface ClusterConflict {
  readonly kind: 'return' | 'reject';
  readonly otherAddress: string;
  readonly message: string;
}

/** Before the client adopts the connected node's cluster, checks that no other address leads to a different cluster. */
export class ClusterCheck {
  readonly #clock: Clock;
  readonly #addresses: AddressList;
  readonly #ask: Ask;
  #hasPassed = false;
  #hasWarned = false;
  #survey: ClusterSurvey | undefined;

  constructor(clock: Clock, addresses: AddressList, ask: Ask) {
    this.#clock = clock;
    this.#addresses = addresses;
    this.#ask = ask;
  }

  get isSurveying(): boolean {
    return this.#survey !== undefined;
  }

  /** Whether the current connection has yet to pass the check. */
  get isPending(): boolean {
    return this.#survey !== undefined || (!this.#hasPassed && !this.#addresses.hasSingleAddress);
  }

  /** Checks the node that sent `status`. Calls `done` synchronously if there is no other address to query. */
  run(
    link: Link,
    status: Reply,
    knownCluster: () => ClusterId | undefined,
    queued: readonly Call[],
    done: (conflict?: ClusterConflict) => void,
  ): void {
    const markPassed = () => {
      this.#hasPassed = true;
      done();
    };
    const own = sightingOf(link.name, status);
    const others = own === undefined ? [] : this.#addressesToSurvey(link, status, own, knownCluster());
    if (own === undefined || others.length === 0) {
      markPassed();
      return;
    }
    // Cap the survey at half of the shortest call timeout, so that an unresponsive address cannot make a call time out.
    // Use full timeouts, not remaining time: after an outage, some call is always about to expire.
    const calls = [...queued, ...link.inFlight.values()];
    const timeoutMs = calls.reduce((min, { timeout }) => Math.min(min, timeout / 2), SURVEY_TIMEOUT_MS);
    this.#survey = new ClusterSurvey(this.#clock, others, this.#ask, Math.ceil(timeoutMs), sightings => {
      this.#survey = undefined;
      const verdict = verdictOn(own, sightings, knownCluster());
      if (verdict.kind === 'proceed') return markPassed();
      const message = `${describeClusters(own, verdict.other)}; list the nodes of one cluster only, and run raftline status with each address to compare them`;
      if (verdict.kind !== 'reject' && !this.#hasWarned) {
        this.#hasWarned = true;
        warn(message);
      }
      if (verdict.kind === 'warn') markPassed();
      else done({ kind: verdict.kind, otherAddress: verdict.other.address, message });
    });
  }

  #addressesToSurvey(link: Link, status: Reply, own: ClusterId, known: ClusterId | undefined) {
    if (known === undefined) return unconfirmedAddresses(this.#addresses, link.name, status);
    return isSameCluster(known, own) ? [] : this.#addresses.except([link.name]);
  }

  cancel(): void {
    this.#survey?.cancel();
    this.#survey = undefined;
  }

  /** The next connection needs a check of its own. */
  reset(): void {
    this.#hasPassed = false;
  }
}
