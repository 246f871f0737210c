import { getOwn } from '../../src/collections/get-own.ts';
import { initialConfiguration } from '../../src/raft/configuration.ts';
import type { Vote } from '../../src/raft/log.ts';
import { type NodeAddress, parseAddress } from '../../src/wire/address.ts';
import { type Failure, failure, RaftlineError, rejectRequest } from '../../src/wire/errors.ts';
import { type Outcome, outcomeOfError } from '../../src/wire/reply.ts';
import type { Founding } from '../disk/data-directory.ts';
import { lostDataMessage } from '../peers/handshake.ts';
import { type QueryOptions, queryNode } from '../peers/query-node.ts';
import type { RecoveredState, Storage } from '../ports/storage.ts';
import { emptyNodeAdvice } from '../replica/cluster/empty-node-advice.ts';
import { hasClientData } from './bootstrap.ts';

const PEER_TIMEOUT_MS = 1_500;

/** The parameters of an operator's `init` request. */
export interface NewCluster {
  readonly id: string;
  readonly nodes: readonly NodeAddress[];
  /** Start even if some nodes do not respond, or have lost their data. */
  readonly force: boolean;
  /** The data-directory ids that are already known, by node id. */
  readonly instances: Instances;
}

type Instances = Readonly<Record<string, string>>;

/**
 * What a node records about the other founders, in addition to `knownInstances`. The node stores their data-directory
 * ids before it first votes, so a founder that loses its disk is rejected by all the others and cannot vote twice in a
 * term.
 */
export function foundingOf(
  id: string,
  { nodes, force, instances }: Omit<NewCluster, 'id'>,
  knownInstances: ReadonlyMap<string, string>,
): Founding {
  const unknownFounders = nodes
    .map(node => node.id)
    .filter(other => other !== id && !knownInstances.has(other));
  const peers = Object.fromEntries(
    Object.entries(instances).filter(([other]) => unknownFounders.includes(other)),
  );
  return {
    peers,
    absent: force ? unknownFounders.filter(other => getOwn(instances, other) === undefined) : [],
  };
}

/** Rejects an `init` that lists a different data-directory id for a node than the one recorded here. */
export function checkInstances(instances: Instances, knownInstances: ReadonlyMap<string, string>): void {
  for (const [id, instance] of Object.entries(instances))
    if ((knownInstances.get(id) ?? instance) !== instance)
      rejectRequest('CLUSTER_MISMATCH', lostDataMessage(id));
}

/** Rejects a node list that omits this node, or gives it the wrong port. */
export function checkOwnEntry(nodes: readonly NodeAddress[], { id, address }: NodeAddress): void {
  const ownEntry = nodes.find(node => node.id === id);
  if (ownEntry === undefined)
    rejectRequest('BAD_REQUEST', `this node, ${id}, is missing from the list; add ${id}=${address}`);
  if (parseAddress(ownEntry.address).port !== parseAddress(address).port)
    rejectRequest(
      'BAD_REQUEST',
      `${id} listens on ${address}, but the list says ${ownEntry.address}; correct the list`,
    );
}

/**
 * Bootstraps the other nodes of a new cluster in two phases. It first checks that each is uninitialised, so that a
 * wrong address changes nothing, and then sends each the node list. A node that already has this list counts as a
 * success, so an interrupted `init` can be retried. Resolves with the data-directory ids of the nodes that responded.
 */
export async function initialisePeers(
  peers: readonly NodeAddress[],
  { id: cluster, nodes, force, instances: knownInstances }: NewCluster,
  options: QueryOptions,
): Promise<Instances> {
  const query = (node: NodeAddress, request: object) => queryNode(node, request, PEER_TIMEOUT_MS, options);
  const probes = await Promise.all(
    peers.map(async node => {
      const hello = await query(node, { op: 'hello' }).catch(outcomeOfError);
      // An unreachable node is accepted only with `force`.
      if (!hello.ok && hello.error.code === 'NODE_UNREACHABLE' && !force)
        throw new RaftlineError(hello.error);
      const status = hello.ok ? await query(node, { op: 'status' }).catch(outcomeOfError) : hello;
      return { node, hello, status };
    }),
  );
  const reachable = probes.filter(({ hello }) => hello.ok || hello.error.code !== 'NODE_UNREACHABLE');
  for (const { node, hello, status } of reachable) {
    if (!hello.ok)
      rejectRequest('NODE_UNREACHABLE', `${node.address} is not a raftline node: ${hello.error.message}`);
    if (hello.node !== node.id) {
      const message = `the node at ${node.address} is ${hello.node}, not ${node.id}; correct the list`;
      rejectRequest('UNKNOWN_NODE', message);
    }
    if (hello.role !== 'uninitialised' && hello.cluster !== cluster) {
      const message = `${node.id} at ${node.address} already belongs to cluster ${hello.cluster}`;
      rejectRequest(
        'ALREADY_INITIALISED',
        `${message}; if it has the last copy of your data, see raftline recover --help; otherwise remove it from the node list, or ${emptyNodeAdvice(status)}`,
      );
    }
  }
  const initialised = reachable.filter(({ hello }) => hello.ok && hello.role !== 'uninitialised');
  const nodeWithData = initialised.find(({ status }) => !status.ok || hasClientData(status));
  // Unless a majority is already initialised, the empty nodes could elect a leader that lacks this node's data, and
  // overwrite what may be the only copy.
  if (nodeWithData !== undefined && initialised.length * 2 <= nodes.length) {
    const message = `${nodeWithData.node.id} at ${nodeWithData.node.address} has data of this cluster, and most other nodes have none`;
    const hint = 'to continue with that data, see raftline recover --help';
    rejectRequest('ALREADY_INITIALISED', `${message}: ${hint}`);
  }
  const nodeWithLostData = reachable.find(({ status }) => status.ok && status.lost === true);
  if (nodeWithLostData !== undefined && (!force || initialised.length > 0))
    rejectLostNode(nodeWithLostData.node.id);
  const addressById = Object.fromEntries(nodes.map(({ id, address }) => [id, address]));
  const initRequest = { op: 'init', nodes: addressById, forward: false, ...(force && { force }) };
  const reported = reachable.flatMap(({ node, status }) =>
    status.ok && typeof status.instance === 'string' ? [[node.id, status.instance] as const] : [],
  );
  const instances = { ...Object.fromEntries(reported), ...knownInstances };
  const send = (node: NodeAddress): Promise<Outcome> => query(node, { ...initRequest, instances });
  // In parallel, since distant nodes would take too long one after the other.
  const replies = await Promise.all(
    reachable.map(async ({ node }) => ({ node, reply: await send(node).catch(outcomeOfError) })),
  );
  const succeeded = replies.flatMap(({ node, reply }) => (reply.ok ? [node.id] : []));
  for (const { node, reply } of replies)
    if (!reply.ok && reply.error.code === 'ALREADY_INITIALISED')
      throwAlreadyInitialised(node, reply.error, succeeded);
  for (const { reply } of replies)
    if (!reply.ok && reply.error.code === 'CLUSTER_MISMATCH') throw new RaftlineError(reply.error);
  for (const { reply } of replies) if (!reply.ok) throwOutcomeUnknown(reply.error);
  return instances;
}

/** Rejects a node that has lost its data: another node may still have a copy. */
export function rejectLostNode(id: string): never {
  const message = `if no node has a copy any more, create a new cluster with raftline init --force`;
  rejectRequest('CLUSTER_MISMATCH', `${lostDataMessage(id)}; ${message}`);
}

/** A concurrent `init` made a node join another cluster between the two phases. Retrying does not help. */
function throwAlreadyInitialised(
  { id, address }: NodeAddress,
  { message }: Failure,
  initialised: readonly string[],
): never {
  const consequence =
    initialised.length === 0
      ? 'nothing was changed'
      : `${initialised.join(', ')} started with this list, and can join another cluster only with another data directory`;
  const errorMessage = `${id} at ${address} was bootstrapped concurrently with another list (${message}); ${consequence}`;
  throw new RaftlineError(
    failure('ALREADY_INITIALISED', errorMessage, { definite: initialised.length === 0, begun: initialised }),
  );
}

/** Fails an `init` that may have reached only some nodes. It is safe to repeat. */
function throwOutcomeUnknown({ message }: Failure): never {
  const errorMessage = `${message}; some nodes may be initialised already: send the same init again`;
  throw new RaftlineError(failure('NODE_UNREACHABLE', errorMessage, { definite: false }));
}

/**
 * Writes the configuration of a new cluster as the first log entry. All nodes with the same list write the same entry,
 * so it counts as committed. After a crash, the disk may hold a vote but not this entry; the stored vote is then kept.
 */
export function writeFirstEntry(
  storage: Storage,
  storedVote: Vote,
  nodes: readonly NodeAddress[],
): RecoveredState {
  const vote = storedVote.term > 0 ? storedVote : { term: 1, votedFor: null };
  const entry = { index: 1, term: 1, command: initialConfiguration(nodes), size: 64 * nodes.length };
  storage.write({ mark: 0, vote, entries: [entry], commit: 1 });
  return { vote, base: { index: 0, term: 0 }, entries: [entry], commit: 1 };
}
