import type { Position } from '../../../src/raft/log.ts';
import { failure } from '../../../src/wire/errors.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import type { RequestForwarder } from '../../peers/forwarding.ts';
import type { Responder } from '../../ports/requests.ts';
import type { ClusterFeatureLevel } from '../cluster/cluster-level.ts';
import {
  isLeaderWaitOver,
  leaderOf,
  leaderWaitDeadline,
  noLeader,
  notLeader,
  shuttingDown,
} from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { ClusterTime } from '../leases/cluster-time.ts';
import { RenewalBatcher } from '../leases/renewal-batcher.ts';
import type { Renewals } from '../leases/renewals.ts';
import { EncryptionGate } from './encryption-gate.ts';
import { WriteForwarder } from './forwarder.ts';
import { FeatureLevelGate, LastCopyGate, MemoryGate, RenewalGate } from './gates.ts';
import { type Lane, ordinaryLane, urgentLane, type WriteInLane } from './lanes.ts';
import type { PendingWrite } from './pending-write.ts';
import { PolicyGates } from './policy-gates.ts';
import { Proposer } from './proposer.ts';
import { RuleChangeGate } from './rule-change-gate.ts';
import { SchemaGate } from './schema-gate.ts';
import { WithholdingGate } from './withholding-gate.ts';
import { WriteValidator } from './write-validator.ts';

interface Dependencies {
  readonly forwarding: RequestForwarder;
  readonly time: ClusterTime;
  readonly featureLevel: ClusterFeatureLevel;
  readonly renewals: Renewals;
}

/**
 * The entry to the write path (see README.md). It routes each write: to the proposer if this node leads, to the
 * forwarder if another one does, and otherwise into a queue until there is a leader.
 */
export class Writes {
  readonly #context: ReplicaContext;
  readonly #ordinaryLane: Lane;
  readonly #renewalLane: Lane;
  readonly #batcher: RenewalBatcher;
  readonly #proposer: Proposer;
  readonly #forwarder: WriteForwarder;
  /** Writes that are waiting for a leader, or for a leadership transfer to finish. */
  readonly #awaitingLeader: WriteInLane[] = [];
  /** Set when the store reaches a new term, which a pipeline's repeats wait for. */
  #mayHaveRepeats = false;

  constructor(context: ReplicaContext, { forwarding, time, featureLevel, renewals }: Dependencies) {
    this.#context = context;
    const ruleChanges = new RuleChangeGate(context);
    const schemas = new SchemaGate(context, new WriteValidator(context, time, ruleChanges));
    const commonGates = [new FeatureLevelGate(featureLevel), new MemoryGate(context)];
    this.#ordinaryLane = ordinaryLane([
      new LastCopyGate(context),
      ...commonGates,
      new PolicyGates(context, ruleChanges, [
        new EncryptionGate(context),
        new WithholdingGate(context, time, schemas),
      ]),
    ]);
    // A renewal writes no keys, so no policy concerns it.
    this.#renewalLane = urgentLane([...commonGates, new RenewalGate(renewals)]);
    this.#batcher = new RenewalBatcher(context, renewals, write => this.#enterLane(write));
    this.#proposer = new Proposer(context, time, renewals, [this.#ordinaryLane, this.#renewalLane]);
    this.#forwarder = new WriteForwarder(context, forwarding, featureLevel, {
      route: write => this.#route(write),
      awaitingLeader: this.#awaitingLeader,
    });
  }

  /** Accepts a write from a client, or one that a peer has forwarded. */
  submit(request: WriteRequest, responder: Responder): void {
    if (request.op === 'set-user' && request.password !== undefined) {
      const message = 'a forwarded request must not contain a plaintext password';
      responder.reply(failed(failure('BAD_REQUEST', message, { field: 'password' })));
      return;
    }
    const { clock, leaderTimeout } = this.#context;
    const until = leaderWaitDeadline(responder.deadline, clock.now(), leaderTimeout);
    this.#batcher.submit({ request, responder, until });
  }

  #enterLane({ request, responder, until }: PendingWrite): void {
    const lane = request.op === 'renew' ? this.#renewalLane : this.#ordinaryLane;
    this.#rerouteIfNotLeading();
    this.#route({ request, responder, until, lane });
  }

  #route(write: WriteInLane): void {
    if (this.#forwarder.holdForOrder(write)) return;
    const { core, state, clock } = this.#context;
    const { request, responder, until } = write;
    const { origin } = responder;
    const { role, term, leader, transfer } = state;
    const isForAnotherTerm = origin.is === 'peer' && origin.term !== term;
    const isLeader = role === 'leader' && !isForAnotherTerm;
    const mustQueue = this.#awaitingLeader.length > 0 && (request.forward !== false || role === 'leader');
    if (mustQueue || (isLeader && transfer !== undefined)) this.#awaitingLeader.push(write);
    else if (isLeader) this.#proposer.accept(write);
    else if (request.forward === false) responder.reply(failed(notLeader(leaderOf(state))));
    else if (leader !== null) this.#forwarder.forward(write, leader);
    else if (isLeaderWaitOver(core, until, clock.now())) responder.reply(failed(noLeader(core)));
    else this.#awaitingLeader.push(write);
  }

  /** Reroutes accepted writes if this node is no longer the leader. Must run before any later write is routed. */
  #rerouteIfNotLeading(): void {
    const { role, transfer } = this.#context.state;
    if (!this.#proposer.hasQueuedWrites || (role === 'leader' && transfer === undefined)) return;
    for (const write of this.#proposer.takeQueuedWrites()) this.#route(write);
  }

  /** Called at the start of each Ready cycle: appends the accepted writes to the log as one batch. */
  propose(): void {
    this.#batcher.releaseIfDue();
    this.#rerouteIfNotLeading();
    if (this.#mayHaveRepeats) this.#routeToLeader();
    this.#proposer.propose();
  }

  /** Whether this node proposed an entry for a write that still waits for its reply. */
  isOwnEntry(entry: Position): boolean {
    return this.#proposer.logged.has(entry);
  }

  /** Called for every applied entry. `outcome` is undefined for a no-op or a configuration. */
  onApplied(entry: Position, outcome: Outcome | undefined): void {
    this.#proposer.onApplied(entry, outcome);
    if (entry.term === this.#forwarder.appliedTerm) return;
    this.#forwarder.appliedTerm = entry.term;
    this.#mayHaveRepeats = this.#forwarder.isWaiting;
    if (this.#mayHaveRepeats) this.#context.scheduleReadyCycle();
  }

  /** Routes the writes that were waiting for a leader. */
  onLeaderChange(): void {
    if (this.#context.state.role !== 'leader') this.#proposer.onSteppedDown();
    else this.#proposer.logged.failTruncated();
    this.#routeToLeader();
  }

  /** Routes the writes that wait for a leader, or for the reply of a silent former one. */
  #routeToLeader(): void {
    const { leader } = this.#context.state;
    this.#mayHaveRepeats = false;
    if (leader === null) return;
    this.#forwarder.repeatStranded(leader);
    for (const write of this.#awaitingLeader.splice(0)) this.#route(write);
  }

  onSnapshotRestored(throughIndex: number): void {
    this.#forwarder.appliedTerm = 0; // the store is incomplete while it loads
    this.#proposer.logged.failCoveredBySnapshot(throughIndex);
  }

  /** Whether any write is queued, or a pipeline's forwarded write is waiting for its reply. */
  get isWaiting(): boolean {
    return (
      this.#batcher.isWaiting ||
      this.#proposer.hasQueuedWrites ||
      this.#awaitingLeader.length > 0 ||
      this.#forwarder.isWaiting
    );
  }

  /** The size of the writes that this node has accepted as the leader, and not yet answered. */
  get pendingBytes(): number {
    return this.#proposer.pendingBytes;
  }

  /** Retries the writes that wait for a leader, and fails those that have waited too long. */
  sweep(): void {
    const { core, state, clock } = this.#context;
    const now = clock.now();
    this.#proposer.sweep(now);
    if (state.leader !== null) this.#forwarder.repeatStranded(state.leader);
    for (const write of this.#awaitingLeader.splice(0)) {
      if (write.responder.deadline <= now) continue;
      if (state.leader !== null && state.transfer === undefined) this.#route(write);
      else if (isLeaderWaitOver(core, write.until, now) || now > write.until)
        write.responder.reply(failed(noLeader(core)));
      else this.#awaitingLeader.push(write);
    }
  }

  /** Writes that are not in the log yet definitely fail. The outcome of the others is unknown. */
  shutDown(): void {
    const unlogged = [
      ...this.#proposer.takeQueuedWrites(),
      ...this.#awaitingLeader.splice(0),
      ...this.#forwarder.takeHeldWrites(),
      ...this.#batcher.takeAll(),
    ];
    for (const { responder } of unlogged) responder.reply(failed(shuttingDown()));
    this.#proposer.logged.shutDown();
  }
}
