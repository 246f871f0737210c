import type { AddressList } from './addresses.ts';
import type { Call } from './call.ts';
import { type ClusterId, isSameCluster } from './cluster-identity.ts';
import {
  ClusterSurvey,
  describeClusters,
  SURVEY_TIMEOUT_MS,
  sightingOf,
  unvouchedAddresses,
  verdictOn,
} from './cluster-survey.ts';
import type { Dial, Link, Reply } from './link.ts';
import { warn } from './recipes/context.ts';

/** Why a connection must be left: the cluster used so far still works at `otherAddress`, or two clusters do. */
export interface ClusterConflict {
  readonly kind: 'return' | 'reject';
  readonly otherAddress: string;
  readonly message: string;
}

interface HeldReply {
  readonly call: Call;
  readonly reply: Reply;
  readonly line: string;
}

/** Before the client adopts the cluster of its current connection, checks that no other address leads to a second one. */
export class ClusterCheck {
  /** Replies to reads that came before the check was done. */
  readonly heldReplies: HeldReply[] = [];
  readonly #addresses: AddressList;
  readonly #dial: Dial;
  #hasPassed = false;
  #hasWarned = false;
  #survey: ClusterSurvey | undefined;

  constructor(addresses: AddressList, dial: Dial) {
    this.#addresses = addresses;
    this.#dial = dial;
  }

  get isSurveying(): boolean {
    return this.#survey !== undefined;
  }

  /** Whether the current connection may lead to one of two clusters. */
  get isPending(): boolean {
    return this.#survey !== undefined || (!this.#hasPassed && !this.#addresses.hasSingleAddress);
  }

  /** Checks the node that has replied with `status`. `done` is called at once if no other address has to be asked. */
  run(
    link: Link,
    status: Reply,
    knownCluster: () => ClusterId | undefined,
    queued: readonly Call[],
    done: (conflict?: ClusterConflict) => void,
  ): void {
    const pass = () => {
      this.#hasPassed = true;
      done();
    };
    const own = sightingOf(link.name, status);
    const others = own === undefined ? [] : this.#addressesToAsk(link, status, own, knownCluster());
    if (own === undefined || others.length === 0) {
      pass();
      return;
    }
    // A silent address must not use up a short timeout. But the time that a call has left does not count: after an
    // outage one is always about to expire, and the survey would end before any address could reply.
    const calls = [...queued, ...link.inFlight.values()];
    const timeoutMs = calls.reduce((min, { timeout }) => Math.min(min, timeout / 2), SURVEY_TIMEOUT_MS);
    this.#survey = new ClusterSurvey(others, this.#dial, Math.ceil(timeoutMs), sightings => {
      this.#survey = undefined;
      const verdict = verdictOn(own, sightings, knownCluster());
      if (verdict.kind === 'proceed') return pass();
      const message = `${describeClusters(own, verdict.other)}; list the nodes of one cluster only, and run raftline status with each address to compare them`;
      if (verdict.kind !== 'reject' && !this.#hasWarned) {
        this.#hasWarned = true;
        warn(message);
      }
      if (verdict.kind === 'warn') pass();
      else done({ kind: verdict.kind, otherAddress: verdict.other.address, message });
    });
  }

  #addressesToAsk(link: Link, status: Reply, own: ClusterId, known: ClusterId | undefined) {
    if (known === undefined) return unvouchedAddresses(this.#addresses, link.name, status);
    return isSameCluster(known, own) ? [] : this.#addresses.except([link.name]);
  }

  /** The check will not finish. Returns the reads whose replies waited for it, which must be sent again. */
  cancel(): Call[] {
    this.#survey?.cancel();
    this.#survey = undefined;
    return this.heldReplies.splice(0).map(({ call }) => call);
  }

  /** The next connection needs a check of its own. */
  reset(): void {
    this.#hasPassed = false;
  }
}
