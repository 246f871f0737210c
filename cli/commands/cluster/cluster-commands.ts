import { ADDRESS_SEPARATORS } from '../../../client/connection/addresses.ts';
import { parseNodes } from '../../../src/wire/address.ts';
import type { ExactFieldsOf } from '../../../src/wire/request-fields.ts';
import { readInput } from '../../program/arguments.ts';
import { monotonicNow } from '../../program/clock.ts';
import { type CommandContext, clientCommand, sendRequest } from '../../program/command-context.ts';
import { type Flag, type Invocation, UsageError } from '../../program/command-spec.ts';
import { print, printError, printTable } from '../../program/output.ts';

export const members = clientCommand({
  name: 'members',
  about: 'lists the nodes of the cluster',
  usage: 'members',
  examples: ['raftline members'],
  perform: (_invocation, context) => requestMembers(context, 'members', {}),
});

export const init = clientCommand({
  name: 'init',
  about: 'bootstraps a cluster from uninitialised nodes',
  usage: 'init --nodes n1=…,n2=… [--force]',
  details: `Send this to any one of the nodes. All of them must be running and empty, or nothing changes.

Nodes that were started with --nodes bootstrap by themselves. They need init --force only if one of them
cannot start, or if all have lost their data. Use --force only if no node has data that you want to keep.`,
  examples: ['raftline init --nodes n1=10.0.0.1:7001,n2=10.0.0.2:7001,n3=10.0.0.3:7001'],
  flags: {
    nodes: { type: 'string', value: 'n1=…,n2=…', about: 'all nodes of the cluster' },
    force: { type: 'boolean', about: 'bootstrap even if some nodes do not respond or have lost their data' },
  },
  async perform(invocation, context) {
    if (invocation.flags.nodes === undefined)
      throw new UsageError('init: missing option --nodes: list all nodes of the cluster');
    const listed = readInput('init: --nodes: ', invocation.flags.nodes, parseNodes);
    const nodes = Object.fromEntries(listed.map(({ id, address }) => [id, address]));
    return requestMembers(context, 'init', { nodes, ...forceField(invocation) });
  },
});

export const snapshot = clientCommand({
  name: 'snapshot',
  about: 'takes a snapshot on one node and compacts its log',
  usage: 'snapshot',
  details: `Nodes also do this automatically as the log grows. A large store may need a longer --timeout.`,
  examples: ['raftline snapshot --address 10.0.0.1:7001 --timeout 60s'],
  async perform(invocation, context) {
    const { index, term } = await sendRequest(context, 'snapshot', {});
    const message = `a snapshot replaces the log up to entry ${index} of term ${term}`;
    if (!invocation.flags.json) await print(`${context.client.address}: ${message}`);
    return 0;
  },
});

export const transferLeader = clientCommand({
  name: 'transfer-leader',
  about: 'transfers leadership to another node',
  usage: 'transfer-leader [ID]',
  details: `Without an ID, the node with the highest --leader-priority is chosen, or else the node with the
longest log. Writes pause until that node has caught up and taken over. If that takes longer than an election
timeout, the transfer is aborted, and the exit status is 3.`,
  examples: ['raftline transfer-leader n2'],
  arity: [0, 1],
  async perform(invocation, context) {
    const [to] = invocation.args;
    const { leader } = await sendRequest(context, 'transfer-leader', { to });
    if (!invocation.flags.json) await print(`${leader.id} at ${leader.address} leads`);
    await warnOfHigherPriority(context, leader.id);
    return 0;
  },
});

async function warnOfHigherPriority({ client }: CommandContext, leader: string): Promise<void> {
  // The transfer has succeeded, so a failure here must not change the exit status.
  const { members = [] } = (await client.status().catch(() => undefined)) ?? {};
  const voters = members.filter(({ role }) => role === 'voter');
  const highest = Math.max(...voters.map(({ priority = 0 }) => priority));
  const preferred = voters.filter(({ priority }) => priority === highest).map(({ id }) => id);
  if (preferred.length > 0 && !preferred.includes(leader))
    printError(
      `transfer-leader: warning: the leadership will return to ${preferred.join(' or ')}, whose --leader-priority is higher`,
    );
}

/** This timeout is long because a new voter must catch up with the log first. */
const MEMBERSHIP_CHANGE_TIMEOUT_MS = 60_000;

const FORCE_FLAG = {
  type: 'boolean',
  about: 'proceed even if a majority of the new voters is down, which stops the cluster until they return',
} satisfies Flag;

type MembersOp = 'add-learner' | 'change-membership' | 'remove-node' | 'members' | 'init';

/** Sends a request, and prints the member list from its reply. */
async function requestMembers<Op extends MembersOp, Given extends string>(
  context: CommandContext,
  op: Op,
  fields: ExactFieldsOf<Op, Given>,
  timeout?: number,
): Promise<number> {
  const reply = await sendRequest<Op, Given>(context, op, fields, timeout);
  const rows = reply.members.map(({ id, address, role }) => [id, address, role]);
  if (!context.isJson) await printTable(['MEMBER', 'ADDRESS', 'ROLE'], rows);
  return 0;
}

export const addLearner = clientCommand({
  name: 'add-learner',
  about: 'adds a non-voting member',
  usage: 'add-learner --node n4=HOST:PORT',
  details: `The new node must be running and empty. To change the address of an existing member, give its id
with the new address.`,
  examples: ['raftline add-learner --node n4=10.0.0.4:7001'],
  flags: { node: { type: 'string', value: 'n4=HOST:PORT', about: 'the id and address of the node' } },
  async perform(invocation, context) {
    if (invocation.flags.node === undefined)
      throw new UsageError('add-learner: missing option --node, such as --node n4=HOST:PORT');
    const [node, ...extra] = readInput('add-learner: --node: ', invocation.flags.node, parseNodes);
    if (node === undefined || extra.length > 0)
      throw new UsageError('add-learner: --node takes exactly one node, such as n4=HOST:PORT');
    return requestMembers(context, 'add-learner', { node });
  },
});

export const changeMembership = clientCommand({
  name: 'change-membership',
  about: 'sets which members vote',
  usage: 'change-membership --members n1,n2,n3 [--expect n1,n2] [--force]',
  details: `Replaces the whole set of voters in one step, while writes continue. New voters must already be
members (see add-learner). Voters that you do not list are removed from the cluster, and learners that you do
not list remain learners.`,
  examples: ['raftline change-membership --members n1,n2,n4 --expect n1,n2,n3'],
  flags: {
    members: { type: 'string', value: 'n1,n2,…', about: 'all members that should vote' },
    expect: {
      type: 'string',
      value: 'n1,n2,…',
      about: 'proceed only if these are the current voters, to guard against concurrent changes',
    },
    force: FORCE_FLAG,
    timeout: {
      type: 'milliseconds',
      about: `milliseconds to wait for new voters to catch up (default: ${MEMBERSHIP_CHANGE_TIMEOUT_MS})`,
    },
  },
  async perform(invocation, context) {
    const { members: membersFlag, expect } = invocation.flags;
    const members = parseIds(membersFlag);
    if (members.length === 0)
      throw new UsageError('change-membership: missing option --members: list all members that should vote');
    const fields = {
      members,
      ...(expect !== undefined && { expect: parseIds(expect) }),
      ...forceField(invocation),
    };
    const timeout = invocation.flags.timeout === undefined ? MEMBERSHIP_CHANGE_TIMEOUT_MS : undefined;
    return requestMembers(context, 'change-membership', fields, timeout);
  },
});

function parseIds(text = ''): string[] {
  const ids = text.split(ADDRESS_SEPARATORS);
  return ids.filter(id => id !== '');
}

function forceField({ flags }: Invocation<{ force: typeof FORCE_FLAG }>): { force?: true } {
  return flags.force ? { force: true } : {};
}

export const removeNode = clientCommand({
  name: 'remove-node',
  about: 'removes a node from the cluster',
  usage: 'remove-node ID [--force]',
  details: `The node may be running or lost. A running node stops serving requests, but you must stop its
process. A node that has lost its data and runs with --nodes rejoins automatically.`,
  examples: ['raftline remove-node n3'],
  flags: { force: FORCE_FLAG },
  arity: [1, 1],
  perform: (invocation, context) =>
    requestMembers(context, 'remove-node', { node: invocation.args[0] ?? '', ...forceField(invocation) }),
});

export const ping = clientCommand({
  name: 'ping',
  about: 'checks that a node responds, and prints the latency',
  usage: 'ping',
  examples: ['raftline ping'],
  async perform(invocation, context) {
    const startedAt = monotonicNow();
    await sendRequest(context, 'ping', {});
    const elapsedMs = (monotonicNow() - startedAt).toFixed(1);
    if (!invocation.flags.json) await print(`pong from ${context.client.address} after ${elapsedMs} ms`);
    return 0;
  },
});

export const hello = clientCommand({
  name: 'hello',
  about: 'prints the identity, version and operations of a node',
  usage: 'hello',
  examples: ['raftline hello'],
  async perform(invocation, context) {
    const node = await sendRequest(context, 'hello', {});
    if (invocation.flags.json) return 0;
    const { client } = context;
    if (node.node === undefined || node.protocol === undefined) {
      // An unauthenticated client gets only these fields. A small server has no name or protocol, and may have no role.
      const facts = [
        node.name,
        node.protocol && `protocol ${node.protocol}`,
        `stage ${node.stage}`,
        node.role,
      ];
      await print(`${client.address}: ${facts.filter(Boolean).join(', ')}`);
      return 0;
    }
    const leader = node.leader === null ? 'none known' : `${node.leader.id} at ${node.leader.address}`;
    await print(`${node.node} at ${client.address}: ${node.name} ${node.version}, protocol ${node.protocol}
stage    ${node.stage}
role     ${node.role}
leader   ${leader}
cluster  ${node.cluster ?? 'none'}
ops      ${node.ops.join(' ')}`);
    return 0;
  },
});
