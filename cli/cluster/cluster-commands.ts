import { ADDRESS_SEPARATORS } from '../../client/addresses.ts';
import { ClientError } from '../../client/client.ts';
import type {
  HelloReply,
  HoldLevelReply,
  MembersReply,
  PingReply,
  SnapshotReply,
  TransferReply,
} from '../../client/results.ts';
import { type NodeAddress, parseNodes } from '../../src/wire/address.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import {
  type CommandContext,
  clientCommand,
  commandGroup,
  printConfirmation,
  sendRequest,
} from '../program/command-context.ts';
import { type Flag, type Invocation, UsageError } from '../program/command-spec.ts';
import { print, printTable } from '../program/output.ts';

export const members = clientCommand({
  name: 'members',
  about: 'lists the nodes of the cluster',
  usage: 'members',
  details: 'One line for each node: its id, its address, and whether it votes.',
  flags: {},
  arity: [0, 0],
  async perform(invocation, context) {
    const reply = await sendRequest<MembersReply>('members', {}, invocation, context);
    if (!invocation.flags.json) await printMembers(reply);
    return 0;
  },
});

export const init = clientCommand({
  name: 'init',
  about: 'makes a cluster of nodes that wait for one',
  usage: 'init --nodes n1=…,n2=… [--force]',
  details: `The nodes must run, and have no data. Send this to one of them. If a node does not answer, or belongs to another cluster,
nothing is changed.

Nodes that are started with --nodes need no init: they begin by themselves once all of them have answered that they have no
data. If one of them will never start, or if all of them have lost their data, begin without waiting, with the same list:

  raftline init --address 127.0.0.1:8001 --nodes a=127.0.0.1:8001,b=127.0.0.1:8002 --force

A node that is away then and has data keeps that data, but does not belong to the new cluster. So use --force only if no node has
data that you want to keep.`,
  flags: {
    nodes: { type: 'string', value: 'n1=…,n2=…', about: 'all nodes of the cluster' },
    force: {
      type: 'boolean',
      about: 'begin even if some nodes do not answer, or have lost their data',
    },
  },
  arity: [0, 0],
  async perform(invocation, context) {
    if (invocation.flags.nodes === undefined)
      throw new UsageError('init: --nodes is missing: name all nodes of the cluster');
    const nodes = Object.fromEntries(
      parseNodeList('init: --nodes', String(invocation.flags.nodes)).map(({ id, address }) => [id, address]),
    );
    const reply = await sendRequest<MembersReply>(
      'init',
      { nodes, ...forceField(invocation) },
      invocation,
      context,
    );
    if (!invocation.flags.json) await printMembers(reply);
    return 0;
  },
});

/** The nodes in the flag `--nodes` or `--node`. */
function parseNodeList(label: string, text: string): NodeAddress[] {
  try {
    return parseNodes(text);
  } catch (error) {
    if (error instanceof RaftlineError) throw new UsageError(`${label}: ${error.message}`);
    throw error;
  }
}

async function printMembers({ members: memberList }: MembersReply): Promise<void> {
  await printTable(
    ['MEMBER', 'ADDRESS', 'ROLE'],
    memberList.map(({ id, address, role }) => [id, address, role]),
  );
}

export const snapshot = clientCommand({
  name: 'snapshot',
  about: 'makes a snapshot and compacts the log of a node now',
  usage: 'snapshot',
  details: `The node writes a snapshot of its state, and removes the log entries that it replaces. Nodes do this by themselves when the log
has grown enough. A large store may need more time:

  raftline snapshot --address 10.0.0.1:7001 --timeout 60000`,
  flags: {},
  arity: [0, 0],
  async perform(invocation, context) {
    const { index, term } = await sendRequest<SnapshotReply>('snapshot', {}, invocation, context);
    if (!invocation.flags.json) {
      await print(
        `${context.client.address}: a snapshot replaces the log up to entry ${index} of term ${term}`,
      );
    }
    return 0;
  },
});

export const transferLeader = clientCommand({
  name: 'transfer-leader',
  about: 'hands leadership to another node',
  usage: 'transfer-leader [ID]',
  details: `Without a node, the one with the longest log is chosen. The leader accepts no changes until the other node has everything and
leads. If that takes longer than an election timeout, the leader stays, and the exit status is 3.

  raftline transfer-leader n2`,
  flags: {},
  arity: [0, 1],
  async perform(invocation, context) {
    const [to] = invocation.args;
    const { leader } = await sendRequest<TransferReply>(
      'transfer-leader',
      to === undefined ? {} : { to },
      invocation,
      context,
    );
    if (!invocation.flags.json) await print(`${leader.id} at ${leader.address} leads`);
    return 0;
  },
});

export const holdLevel = commandGroup(
  {
    name: 'hold-level',
    about: 'keeps the way back to the earlier version open during an upgrade',
    usage: 'hold-level on | hold-level off',
    details: `When the last node is upgraded, the level of the cluster rises, and earlier versions refuse its data. Hold the level before
that: upgrade the first node, and send this to it. The whole cluster remembers it, also after restarts. Until you release the level,
any node can go back to the earlier version, and raftline status names what is refused.

  raftline hold-level on
  raftline hold-level off            you are content: from now on there is no way back

A single node is upgraded in one step, so start it with RAFTLINE_HOLD_LEVEL=yes.`,
    flags: {},
    arity: [1, 1],
  },
  {
    on: (invocation, context) => setLevelHold(true, invocation, context),
    off: (invocation, context) => setLevelHold(false, invocation, context),
  },
);

async function setLevelHold(on: boolean, invocation: Invocation, context: CommandContext): Promise<number> {
  const { level } = await sendRequest<HoldLevelReply>('hold-level', { on }, invocation, context).catch(
    (error: unknown) => {
      if (!(error instanceof ClientError) || error.code !== 'UNKNOWN_OP') throw error;
      const message = `${context.client.address} runs an earlier version`;
      throw new UsageError(`hold-level: ${message}: name a node that is upgraded already (--address)`);
    },
  );
  const message = on
    ? `is held at ${level}: raftline hold-level off releases it`
    : `is ${level}, and nobody holds it`;
  await printConfirmation(invocation, `the level of the cluster ${message}`);
  return 0;
}

/** The default timeout for a change of the voters, in milliseconds. A new voter must first receive all data. */
const MEMBERSHIP_CHANGE_TIMEOUT_MS = 60_000;

const FORCE_FLAG: Flag = {
  type: 'boolean',
  about: 'do it even if a majority of the new voters is away; then nothing works until they are back',
};

/** Requests a change of the members, and prints the new members. */
async function requestMembershipChange(
  op: string,
  fields: Readonly<Record<string, unknown>>,
  invocation: Invocation,
  context: CommandContext,
): Promise<number> {
  // Only new voters that must catch up need the longer timeout.
  const waitsForCatchUp = op === 'change-membership' && invocation.flags.timeout === undefined;
  const reply = await sendRequest<MembersReply>(
    op,
    fields,
    invocation,
    context,
    waitsForCatchUp ? MEMBERSHIP_CHANGE_TIMEOUT_MS : undefined,
  );
  if (!invocation.flags.json) await printMembers(reply);
  return 0;
}

export const addLearner = clientCommand({
  name: 'add-learner',
  about: 'adds a node that gets all data and does not vote',
  usage: 'add-learner --node n4=HOST:PORT',
  details: `The node must run, and have no data. If it does not answer, or belongs to another cluster, nothing is changed. To tell the cluster the new address of a member, give its id with that address.

  raftline serve --id n4 --listen 10.0.0.4:7001 --data data --secret-file ./secret      (there)
  raftline add-learner --node n4=10.0.0.4:7001
  raftline change-membership --members n1,n2,n3,n4`,
  flags: { node: { type: 'string', value: 'n4=HOST:PORT', about: 'its id, and where it listens' } },
  arity: [0, 0],
  async perform(invocation, context) {
    if (invocation.flags.node === undefined)
      throw new UsageError('add-learner: --node is missing: name the node, as n4=HOST:PORT');
    const [node, ...extra] = parseNodeList('add-learner: --node', String(invocation.flags.node));
    if (node === undefined || extra.length > 0)
      throw new UsageError('add-learner: --node: name one node, as n4=HOST:PORT');
    return requestMembershipChange('add-learner', { node }, invocation, context);
  },
});

export const changeMembership = clientCommand({
  name: 'change-membership',
  about: 'sets which members vote',
  usage: 'change-membership --members n1,n2,n3 [--expect n1,n2] [--force]',
  details: `Replaces the whole set of voters in one step. Writes continue meanwhile. New voters must be members already (add-learner). The
change waits until they have all data, up to --timeout. Voters that are not named are removed from the cluster. Learners that are
not named stay learners.

  raftline change-membership --members n1,n2,n4
  raftline change-membership --members n1,n2,n4 --expect n1,n2`,
  flags: {
    members: { type: 'string', value: 'n1,n2,…', about: 'all members that should vote' },
    expect: {
      type: 'string',
      value: 'n1,n2,…',
      about: 'change the voters only if they are exactly these now, so that no other change is undone',
    },
    force: FORCE_FLAG,
    timeout: {
      type: 'milliseconds',
      about: `milliseconds that new voters may need to get all data (${MEMBERSHIP_CHANGE_TIMEOUT_MS})`,
    },
  },
  arity: [0, 0],
  async perform(invocation, context) {
    const { members: membersFlag, expect } = invocation.flags;
    const members = parseIds(membersFlag);
    if (members.length === 0)
      throw new UsageError('change-membership: --members is missing: name all members that should vote');
    const fields = {
      members,
      ...(expect !== undefined && { expect: parseIds(expect) }),
      ...forceField(invocation),
    };
    return requestMembershipChange('change-membership', fields, invocation, context);
  },
});

/** The ids in a list. */
function parseIds(text: unknown): string[] {
  const ids = String(text ?? '').split(ADDRESS_SEPARATORS);
  return ids.filter(id => id !== '');
}

function forceField({ flags }: Invocation): { force?: true } {
  return flags.force === true ? { force: true } : {};
}

export const removeNode = clientCommand({
  name: 'remove-node',
  about: 'removes a node from the cluster',
  usage: 'remove-node ID [--force]',
  details: `The node may be a voter or a learner, running or lost. A running node learns that it was removed, and serves no more requests;
stop its process yourself. You can add it again (add-learner). A node that has lost its data, and runs with --nodes, joins again by
itself.

  raftline remove-node n3`,
  flags: { force: FORCE_FLAG },
  arity: [1, 1],
  perform: (invocation, context) =>
    requestMembershipChange(
      'remove-node',
      { node: invocation.args[0], ...forceField(invocation) },
      invocation,
      context,
    ),
});

export const ping = clientCommand({
  name: 'ping',
  about: 'tells whether a node answers, and how fast',
  usage: 'ping',
  details: `  raftline ping --address 127.0.0.1:7001`,
  flags: {},
  arity: [0, 0],
  async perform(invocation, context) {
    const startedAt = performance.now();
    await sendRequest<PingReply>('ping', {}, invocation, context);
    const elapsedMs = (performance.now() - startedAt).toFixed(1);
    if (!invocation.flags.json) await print(`pong from ${context.client.address} after ${elapsedMs} ms`);
    return 0;
  },
});

export const hello = clientCommand({
  name: 'hello',
  about: 'tells who a node is and what it can do',
  usage: 'hello',
  flags: {},
  arity: [0, 0],
  async perform(invocation, context) {
    const node = await sendRequest<HelloReply>('hello', {}, invocation, context);
    if (invocation.flags.json) return 0;
    const { client } = context;
    if (node.node === undefined) {
      // Without a login, the reply has no more fields than these.
      await print(
        `${client.address}: ${node.name}, protocol ${node.protocol}, stage ${node.stage}, ${node.role}`,
      );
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
