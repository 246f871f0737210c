/*
 * A lease could expire while its renewal waits behind large or slow writes. So renewals have a lane of their own, which
 * `Writes` chooses once, when a write arrives. The later steps only ask the lane what it allows.
 */
import { ownResponder } from '../../ports/requests.ts';
import type { Gate } from './gates.ts';
import type { PendingWrite } from './pending-write.ts';

export interface Lane {
  /** The gates that the leader passes a write through, in this order. */
  readonly gates: readonly Gate[];
  /** How full the leader's queue may be with a write of this lane, as a multiple of its limit. */
  readonly maxQueueRatio: number;
  /** Whether a write goes ahead of those that wait. It must be idempotent, since it may be copied (`copyToSendAhead`). */
  readonly isUrgent: boolean;
}

export interface WriteInLane extends PendingWrite {
  readonly lane: Lane;
}

export function ordinaryLane(gates: readonly Gate[]): Lane {
  return { gates, maxQueueRatio: 1, isUrgent: false };
}

/** It has extra room in the queue, so that other writes cannot keep it out. */
export function urgentLane(gates: readonly Gate[]): Lane {
  return { gates, maxQueueRatio: 1.25, isUrgent: true };
}

/**
 * Copies an urgent write that has to stay behind earlier writes of its pipeline or session. The copy belongs to neither,
 * so it can go ahead and keep the leases alive meanwhile. Its reply is discarded.
 */
export function copyToSendAhead({ request, responder, until, lane }: WriteInLane): WriteInLane {
  const { session, seq, answered, ...withoutSession } = request;
  const { deadline, login, certificateName } = responder;
  return {
    request: withoutSession,
    responder: ownResponder({ deadline, login, certificateName, reply: () => {} }),
    until,
    lane,
  };
}
