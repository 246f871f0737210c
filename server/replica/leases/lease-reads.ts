import type { RequestOf } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import { type Responder, withReply } from '../../ports/requests.ts';
import type { ReplicaContext } from '../context.ts';
import type { Reads } from '../reads/reads.ts';
import type { ClusterTime } from './cluster-time.ts';
import type { Renewals } from './renewals.ts';

type Context = Pick<ReplicaContext, 'store'>;

interface Dependencies {
  readonly time: ClusterTime;
  readonly renewals: Pick<Renewals, 'isOpen' | 'lastRenewalOf'>;
  readonly reads: Pick<Reads, 'read'>;
}

/** Serves `leases`. It corrects `left` in the reply, since the store knows neither the time nor the latest renewals. */
export class LeaseReads {
  readonly #context: Context;
  readonly #dependencies: Dependencies;

  constructor(context: Context, dependencies: Dependencies) {
    this.#context = context;
    this.#dependencies = dependencies;
  }

  /** A follower that does not know the time by the end of the read repeats it once it does, unless the read is stale. */
  read(request: RequestOf<'leases'>, responder: Responder): void {
    const { time, reads } = this.#dependencies;
    const withTimeLeft = this.#withTimeLeft(request, responder);
    const reply: Responder['reply'] = (outcome, onSent) => {
      if (!outcome.ok || request.read === 'stale' || time.isCurrent)
        return withTimeLeft.reply(outcome, onSent);
      time.awaitHeartbeat(() => reads.read(request, withTimeLeft));
    };
    reads.read(request, withReply(responder, reply));
  }

  #withTimeLeft({ read }: RequestOf<'leases'>, responder: Responder): Responder {
    const { time, renewals } = this.#dependencies;
    const reply: Responder['reply'] = (outcome, onSent) => {
      if (!outcome.ok) return responder.reply(outcome, onSent);
      const estimatedTime = time.now();
      const readTime = read === 'stale' ? estimatedTime : Math.max(estimatedTime, time.readIndexTime);
      const leases = (outcome as ReplyOf<'leases'>).leases.map(status => {
        // A read index covers the log, but not the renewals that only heartbeats announce.
        const now = renewals.isOpen(this.#context.store.leases.get(status.lease)) ? estimatedTime : readTime;
        const elapsedSeconds = Math.max(0, Math.floor((now - renewals.lastRenewalOf(status.lease)) / 1_000));
        return { ...status, left: Math.max(0, status.ttl - elapsedSeconds) };
      });
      responder.reply({ ...outcome, leases }, onSent);
    };
    return withReply(responder, reply);
  }
}
