/**
 * The two requests that change the membership. Both may be repeated, and reply once the change is committed.
 *
 *     {"op":"add-learner","node":{"id":"n4","address":"127.0.0.1:7004"}}
 *     {"op":"change-membership","members":["n2","n3","n4"]}
 *
 * They only say which configuration is wanted. The chapter gets there: catch-up, the joint configuration, the new one.
 */
import type { Keyspace } from '../../src/kv/keyspace.ts';
import type { Configuration } from '../../src/raft/configuration.ts';
import type { Chapters, LogCore } from '../../src/raft/core.ts';
import { checkNodes, type NodeAddress, parseNodes } from '../../src/wire/address.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { leadsIn, membersOf, rejectAsUnknown, requireLeadership } from '../4-log-replication/leadership.ts';
import type { ReadyLoop } from '../4-log-replication/ready-loop.ts';

export const MEMBERSHIP_OPS = ['add-learner', 'change-membership'] as const;

/** Only `op` has been checked. */
interface MembershipRequest {
  readonly op: (typeof MEMBERSHIP_OPS)[number];
  readonly node?: Partial<NodeAddress> | null;
  readonly members?: unknown;
}

const KNOWN_FIELDS = ['id', 'op', 'timeout', 'forward', 'node', 'members'];

export function isMembershipRequest(message: unknown): message is MembershipRequest {
  return MEMBERSHIP_OPS.includes((message as MembershipRequest).op);
}

type Core = LogCore & Pick<Chapters, 'membership'>;

export class Members {
  readonly #raft: Core;
  readonly #loop: ReadyLoop;
  readonly #keys: Keyspace;

  constructor(raft: Core, loop: ReadyLoop, keys: Keyspace) {
    this.#raft = raft;
    this.#loop = loop;
    this.#keys = keys;
  }

  async change(request: MembershipRequest): Promise<Outcome> {
    const { state, membership } = this.#raft;
    const term = requireLeadership(state);
    const wanted = configurationAfter(request, state.configuration);
    if (membership.changeBlocker !== undefined)
      rejectRequest(
        'CHANGE_IN_PROGRESS',
        'the leader has an earlier change or its no-op to commit; try again',
      );

    const previousIndex = state.configurationIndex;
    membership.proposeChange(wanted, false);
    // There is one change at a time, so the next configuration that is committed in this term and not joint is this one.
    const isCommitted = () =>
      state.term === term &&
      state.committedConfigurationIndex > previousIndex &&
      state.committedConfiguration.old === undefined;
    await this.#loop.runUntil(() => isCommitted() || !leadsIn(state, term));
    if (isCommitted()) return { ok: true, rev: this.#keys.rev, members: membersOf(state) };

    // A change that still waits for its new voters has not reached the log, so it can be withdrawn.
    const lagging = leadsIn(state, term) ? membership.laggingVoters : undefined;
    if (lagging === undefined) return rejectAsUnknown(state, term);
    membership.cancelChange();
    return rejectRequest('TIMEOUT', `${lagging.join(', ')} did not catch up; try again`, { definite: true });
  }
}

function configurationAfter(request: MembershipRequest, current: Configuration): Configuration {
  const unknownField = Object.keys(request).find(name => !KNOWN_FIELDS.includes(name));
  if (unknownField !== undefined) rejectRequest('BAD_REQUEST', `unknown field "${unknownField}"`);
  return request.op === 'add-learner'
    ? withLearner(current, request.node)
    : withVoters(current, request.members);
}

/** A learner is a member that is not among the voters. */
function withLearner(current: Configuration, node: MembershipRequest['node']): Configuration {
  if (typeof node?.id !== 'string' || typeof node.address !== 'string')
    rejectRequest('BAD_REQUEST', 'add-learner requires "node", with "id" and "address"');
  const [learner] = parseNodes(`${node.id}=${node.address}`) as [NodeAddress];
  const members = Object.entries(current.nodes).map(([id, address]) => ({ id, address }));
  // Repeating the request is fine. Reusing only the id or only the address of a member is not.
  checkNodes([
    ...members.filter(({ id, address }) => id !== learner.id || address !== learner.address),
    learner,
  ]);
  return { ...current, nodes: { ...current.nodes, [learner.id]: learner.address } };
}

/** Voters that are not listed leave the cluster. Learners that are not listed stay learners. */
function withVoters(current: Configuration, voters: unknown): Configuration {
  if (!Array.isArray(voters) || voters.length === 0 || voters.some(id => typeof id !== 'string'))
    rejectRequest('BAD_REQUEST', 'change-membership requires "members", a list of ids');
  const stranger = voters.find(id => !Object.hasOwn(current.nodes, id));
  if (stranger !== undefined)
    rejectRequest('UNKNOWN_NODE', `${stranger} is not a member; use add-learner first`);
  return { ...current, voters: [...new Set<string>(voters)] };
}
