import { getOwn } from '../../../src/collections/get-own.ts';
import {
  type Configuration,
  configurationOf,
  haveSameVoters,
  Quorum,
} from '../../../src/raft/configuration.ts';
import type { MembershipCore } from '../../../src/raft/core.ts';
import type { NodeAddress } from '../../../src/wire/address.ts';
import {
  type Failure,
  failure,
  RaftlineError,
  rejectRequest,
  UNKNOWN_OUTCOME,
} from '../../../src/wire/errors.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import { failed, type Outcome, outcomeOfError } from '../../../src/wire/reply.ts';
import { featureLevelMismatch, lostDataMessage, otherOriginMessage } from '../../peers/handshake.ts';
import type { Responder } from '../../ports/requests.ts';
import type { ReplicaContext } from '../context.ts';
import type { ClusterStatus } from './cluster-status.ts';
import { emptyNodeAdvice } from './empty-node-advice.ts';
import { directoryDeleted, holdsLastCopy } from './last-copy.ts';
import { notLeader, shuttingDown } from './leadership.ts';
import type { ClusterOrigin } from './origin.ts';

/** How long a joining node has to respond to `status`. */
const STATUS_TIMEOUT_MS = 1_500;
/** A change that has not started is cancelled this long before its deadline, so that the client learns the reason. */
const DEADLINE_MARGIN_MS = 250;

export type MembershipRequest =
  RequestOf<'add-learner'> | RequestOf<'change-membership'> | RequestOf<'remove-node'>;

/**
 * Requests a node's `status`. Fails with NODE_UNREACHABLE after `timeout` milliseconds. A node of `cluster` that denies
 * the request still returns the fields that identify it.
 */
export type StatusQuery = (
  node: NodeAddress,
  timeout: number,
  done: (status: Outcome) => void,
  cluster?: string,
) => void;

/** What is needed to validate a node that joins the cluster or changes its address. */
export interface AdmissionOptions {
  readonly cluster: string;
  readonly queryStatus: StatusQuery;
  /** The data-directory id that the node had when this node first met it. */
  readonly directoryIdOf: (id: string) => string | undefined;
}

type Context = Pick<
  ReplicaContext,
  'core' | 'state' | 'store' | 'clock' | 'isDirectoryDeleted' | 'scheduleReadyCycle'
>;

interface ReceivedRequest {
  readonly request: MembershipRequest;
  readonly responder: Responder;
  /** The latest heartbeat round when the request arrived. */
  readonly round: number;
}

interface PendingChange {
  readonly to: Configuration;
  readonly term: number;
  readonly responder: Responder;
  /** Whether the change has been appended to the log. From then on, another leader may complete it. */
  isInLog: boolean;
}

/** Leader only: validates requests to add, move and remove members, starts the change, and replies when it is done. */
export class MembershipChanges {
  readonly #context: Context;
  readonly #core: MembershipCore;
  readonly #origin: ClusterOrigin;
  readonly #status: ClusterStatus;
  readonly #admission: AdmissionOptions;
  #pending: PendingChange | undefined;
  /** Requests that wait for the `ClusterOrigin` to be committed, or for a majority of the new voters to respond. */
  #deferred: ReceivedRequest[] = [];

  constructor(context: Context, origin: ClusterOrigin, status: ClusterStatus, admission: AdmissionOptions) {
    this.#context = context;
    this.#core = context.core.membership;
    this.#origin = origin;
    this.#status = status;
    this.#admission = admission;
  }

  change(request: MembershipRequest, responder: Responder): void {
    this.#handleRequest({ request, responder, round: this.#context.core.heartbeats.round });
  }

  #handleRequest(received: ReceivedRequest): void {
    const { request, responder } = received;
    this.#origin.proposeIfMissing();
    if (this.#origin.isPending) {
      this.#deferred.push(received);
      return;
    }
    this.#replyOnError(responder, () => {
      this.#assertChangeAllowed();
      switch (request.op) {
        case 'add-learner':
          this.#addLearner(request.node, received);
          return;
        case 'change-membership':
          this.#startChange(this.#withVoters(request), request.force === true, received);
          return;
        case 'remove-node':
          this.#startChange(this.#withoutNode(request.node), request.force === true, received);
      }
    });
  }

  #replyOnError(responder: Responder, action: () => void): void {
    try {
      action();
    } catch (error) {
      responder.reply(outcomeOfError(error));
    }
  }

  get #configuration(): Configuration {
    return this.#context.state.configuration;
  }

  #assertChangeAllowed(): void {
    const blocker = this.#core.changeBlocker;
    if (blocker === undefined) return;
    if (blocker === 'not-leading') throw new RaftlineError(notLeader(null));
    const { voters, old } = this.#configuration;
    const detail = old === undefined ? '' : `, from the voters ${old.join(', ')} to ${voters.join(', ')}`;
    const messages = {
      'no-op': 'the leader is new, and has not committed an entry in its term yet; try again in a moment',
      transfer: 'a leadership transfer is in progress; try again in a moment',
      change: `another membership change is in progress${detail}; try again when it is done`,
    };
    rejectRequest('CHANGE_IN_PROGRESS', messages[blocker]);
  }

  /** Validates the new node's status, and then adds it. */
  #addLearner(node: NodeAddress, received: ReceivedRequest): void {
    // The new node would need the snapshot or the log on disk.
    if (holdsLastCopy(this.#context)) throw new RaftlineError(directoryDeleted(this.#context.state.id));
    const { responder } = received;
    const { nodes } = this.#configuration;
    const { id, address } = node;
    const addressOwner = Object.keys(nodes).find(otherId => otherId !== id && nodes[otherId] === address);
    if (addressOwner !== undefined)
      rejectRequest(
        'BAD_REQUEST',
        `${address} is the address of ${addressOwner}; correct the address, or remove ${addressOwner} first`,
      );
    const remainingMs = responder.deadline - this.#context.clock.now();
    const timeout = Math.min(STATUS_TIMEOUT_MS, Math.max(1, remainingMs / 2));
    const onStatus = (status: Outcome): void => {
      this.#replyOnError(responder, () => {
        const next = this.#withNode(node, this.#validateJoiningNode(node, status));
        // Another change may have started meanwhile, or this node may no longer lead.
        this.#assertChangeAllowed();
        this.#startChange(next, false, received);
      });
    };
    this.#admission.queryStatus(node, timeout, onStatus, this.#admission.cluster);
  }

  /** Returns the configuration with a new learner, or with an existing member's new address. */
  #withNode({ id, address }: NodeAddress, instance: string): Configuration {
    const { instances, ...current } = this.#configuration;
    const isMember = Object.hasOwn(current.nodes, id);
    return configurationOf({
      ...current,
      nodes: { ...current.nodes, [id]: address },
      instances: isMember ? { ...instances } : { ...instances, [id]: instance },
    });
  }

  /** Checks the status of a node to be added, or of a member at a new address. Returns its data-directory id. */
  #validateJoiningNode({ id, address }: NodeAddress, status: Outcome): string {
    const { cluster, directoryIdOf } = this.#admission;
    if (!status.ok) {
      if (status.error.code === 'NODE_UNREACHABLE') throw new RaftlineError(status.error);
      // The node enforces access control, and belongs to another cluster.
      if (status.error.code === 'UNAUTHENTICATED') {
        const hint =
          'start every node with the same --secret-file, or turn access control off for this change';
        rejectRequest('UNAUTHENTICATED', `${id} at ${address} requires peer authentication: ${hint}`);
      }
      rejectRequest('NODE_UNREACHABLE', `${address} is not a raftline node: ${status.error.message}`);
    }
    if (status.node !== id)
      rejectRequest(
        'UNKNOWN_NODE',
        `the node at ${address} is ${status.node}, not ${id}; correct the id or the address`,
      );
    if (Number(status.stage) < 8 || typeof status.instance !== 'string')
      rejectRequest('WRONG_STAGE', `${id} at ${address} runs stage ${status.stage}; start it with stage 8`);
    const isUninitialised = status.role === 'uninitialised';
    // An uninitialised node reports the highest feature level that it supports.
    const rejection = isUninitialised
      ? featureLevelMismatch({ ...status, from: id }, this.#context.store.level)
      : undefined;
    if (rejection !== undefined) throw new RaftlineError(rejection);
    if (!isUninitialised && status.cluster !== cluster) {
      const message = `${id} at ${address} belongs to cluster ${status.cluster}, not to ${cluster}; to add it here, ${emptyNodeAdvice(status)}`;
      rejectRequest('CLUSTER_MISMATCH', message);
    }
    // The log lacks the data-directory ids of the founding members, but this node may know them from handshakes.
    const knownInstance = getOwn(this.#configuration.instances ?? {}, id) ?? directoryIdOf(id);
    const isMember = Object.hasOwn(this.#configuration.nodes, id);
    const isDifferentInstance =
      knownInstance === undefined ? isUninitialised : knownInstance !== status.instance;
    if (isMember && isDifferentInstance) rejectRequest('CLUSTER_MISMATCH', lostDataMessage(id));
    if (status.origin !== undefined && status.origin !== this.#origin.committed)
      rejectRequest('CLUSTER_MISMATCH', otherOriginMessage(`${id} at ${address}`));
    return status.instance;
  }

  /** The configuration with these voters. Throws if `expect` is given and differs from the current voters. */
  #withVoters({ members: voters, expect }: RequestOf<'change-membership'>): Configuration {
    const current = this.#configuration;
    if (expect !== undefined && !haveSameVoters(current, { ...current, voters: expect })) {
      const message = `the voters are ${current.voters.join(', ')}, not ${expect.join(', ')}`;
      rejectRequest('CONFLICT', `${message}; check the current members before you retry`);
    }
    const unknownVoter = voters.find(id => !Object.hasOwn(current.nodes, id));
    if (unknownVoter !== undefined) {
      const members = Object.keys(current.nodes).join(', ');
      const message = `${unknownVoter} is not one of the members, ${members}; add it with add-learner first`;
      rejectRequest('UNKNOWN_NODE', message);
    }
    return filterMembers(current, voters, id => voters.includes(id) || !current.voters.includes(id));
  }

  #withoutNode(node: string): Configuration {
    const current = this.#configuration;
    const voters = current.voters.filter(id => id !== node);
    const members = Object.keys(current.nodes).join(', ');
    if (!Object.hasOwn(current.nodes, node) && !this.#core.isOrWasMember(node))
      rejectRequest('UNKNOWN_NODE', `${node} is not one of the members, ${members}`);
    if (voters.length === 0)
      rejectRequest(
        'BAD_REQUEST',
        `${node} is the last voter and cannot be removed; promote another node first`,
      );
    return filterMembers(current, voters, id => id !== node);
  }

  /** `force` allows the change even if the new voters are unreachable or lagging. */
  #startChange(to: Configuration, force: boolean, received: ReceivedRequest): void {
    const { responder, round } = received;
    const { configuration, term } = this.#context.state;
    // The previous change may be committed but not yet applied, in which case its client is still waiting.
    this.#checkPending();
    if (isSameConfiguration(configuration, to)) {
      responder.reply(this.#successOutcome());
      return;
    }
    if (!force && !haveSameVoters(configuration, to)) {
      this.#assertReachableMajority(to);
      if (!this.#hasMajorityRespondedAfter(round, to)) {
        this.#deferred.push(received);
        return;
      }
    }
    this.#core.proposeChange(to, force);
    this.#pending = { to, term, responder, isInLog: false };
    this.#context.scheduleReadyCycle();
  }

  /** Rejects a change whose new voters would have no reachable majority. */
  #assertReachableMajority(to: Configuration): void {
    const unreachable = this.#status.members.flatMap(({ id, active }) =>
      to.voters.includes(id) && active !== true ? [id] : [],
    );
    if (new Quorum(to.voters).hasMajority(id => !unreachable.includes(id))) return;
    const message = `the leader cannot reach ${unreachable.join(', ')}, so the voters ${to.voters.join(', ')} would have no majority; restart them, name other voters, or add "force": true`;
    rejectRequest('NO_QUORUM', message);
  }

  /**
   * Whether a majority of the new voters has acknowledged a heartbeat sent after `round`. Checking the `active` flag is
   * not enough: the flag stays set for up to two election timeouts after a failure or an election, and a joint
   * configuration blocks the cluster for as long as the new voters have no majority.
   */
  #hasMajorityRespondedAfter(round: number, { voters }: Configuration): boolean {
    const { id, progress } = this.#context.state;
    return new Quorum(voters).hasMajority(
      voter => voter === id || (progress.get(voter)?.ackedRound ?? 0) > round,
    );
  }

  #successOutcome(): Outcome {
    return { ok: true, rev: this.#context.store.rev, members: this.#status.members };
  }

  /** Retries deferred requests and checks the pending change. Called periodically, and after a configuration entry. */
  checkProgress(): void {
    if (this.#deferred.length > 0 && !this.#origin.isPending) {
      const deferred = this.#deferred;
      this.#deferred = [];
      for (const received of deferred) {
        // Skip requests that have already timed out.
        if (received.responder.deadline > this.#context.clock.now()) this.#handleRequest(received);
      }
    }
    this.#checkPending();
  }

  /** Replies to the pending change once it is done, or once this node can no longer complete it. */
  #checkPending(): void {
    const pending = this.#pending;
    if (pending === undefined) return;
    const { state, clock } = this.#context;
    const { laggingVoters } = this.#core;
    if (laggingVoters === undefined) pending.isInLog = true;
    const remainingMs = pending.responder.deadline - clock.now();
    if (isSameConfiguration(state.committedConfiguration, pending.to))
      this.#finish(pending, this.#successOutcome());
    else if (state.role !== 'leader' || state.term !== pending.term)
      this.#finish(pending, failed(leadershipLost(pending)));
    else if (remainingMs < DEADLINE_MARGIN_MS && !pending.isInLog)
      this.#finish(pending, failed(this.#cancelOnTimeout(laggingVoters ?? [])));
    else if (remainingMs < 0) this.#pending = undefined; // the client has timed out
  }

  #cancelOnTimeout(laggingVoters: readonly string[]): Failure {
    this.#core.cancelChange();
    const message =
      laggingVoters.length === 0
        ? 'the change could not start in time; nothing was changed: try again'
        : `${laggingVoters.join(', ')} has not caught up yet, and as a voter would delay every write; nothing was changed: try again later, or with a longer timeout`;
    return failure('TIMEOUT', message, { definite: true });
  }

  #finish(pending: PendingChange, outcome: Outcome): void {
    this.#pending = undefined;
    pending.responder.reply(outcome);
  }

  shutDown(): void {
    const deferred = this.#deferred;
    this.#deferred = [];
    for (const { responder } of deferred) responder.reply(failed(shuttingDown()));
    const pending = this.#pending;
    if (pending === undefined) return;
    if (!pending.isInLog && this.#core.laggingVoters !== undefined) {
      this.#core.cancelChange();
      this.#finish(pending, failed(shuttingDown()));
    } else {
      const message = `this node shut down before the change was done; ${UNKNOWN_OUTCOME}`;
      this.#finish(pending, failed(failure('LEADER_LOST', message, { definite: false })));
    }
  }
}

function leadershipLost({ isInLog }: PendingChange): Failure {
  if (!isInLog) return notLeader(null);
  const message = `this node lost leadership before the membership change was done; it may still take effect: check the members before you retry`;
  return failure('LEADER_LOST', message, { definite: false });
}

/** Returns the configuration with the given voters, keeping only the nodes that remain members. */
function filterMembers(
  { nodes, instances = {}, origin }: Configuration,
  voters: readonly string[],
  remainsMember: (id: string) => boolean,
): Configuration {
  const keepMembers = (table: Readonly<Record<string, string>>) =>
    Object.fromEntries(Object.entries(table).filter(([id]) => remainsMember(id)));
  return configurationOf({ nodes: keepMembers(nodes), voters, instances: keepMembers(instances), origin });
}

function isSameConfiguration(a: Configuration, b: Configuration): boolean {
  return (
    a.old === undefined &&
    haveSameVoters(a, b) &&
    haveSameEntries(a.nodes, b.nodes) &&
    haveSameEntries(a.instances ?? {}, b.instances ?? {})
  );
}

function haveSameEntries(a: Readonly<Record<string, string>>, b: Readonly<Record<string, string>>): boolean {
  const ids = Object.keys(a);
  return ids.length === Object.keys(b).length && ids.every(id => a[id] === b[id]);
}
