import type { Founding } from '../disk/data-directory.ts';
import { type AskOptions, askNode } from '../peers/ask-node.ts';
import { lostData } from '../peers/handshake.ts';
import type { Recovered, Storage } from '../ports/storage.ts';
import { initialConfiguration } from '../raft/configuration.ts';
import type { Vote } from '../raft/log.ts';
import { type NodeAddress, parseAddress } from '../wire/address.ts';
import { type Failure, failure, RaftlineError, refuse } from '../wire/errors.ts';
import { type Outcome, outcomeOf } from '../wire/reply.ts';
import { entryOf } from '../wire/text.ts';
import { hasDataIn } from './newcomer.ts';

/** Milliseconds that each node has to answer. */
const TIMEOUT = 1_500;

/** A new cluster that an operator has asked for. */
export interface NewCluster {
  readonly id: string;
  readonly nodes: readonly NodeAddress[];
  /** Begin even if some nodes do not answer, or have lost their data. */
  readonly force: boolean;
  /** The data-directory ids that are known without asking, by node. */
  readonly instances: Instances;
}

type Instances = Readonly<Record<string, string>>;

/**
 * What a node records about the other founders. It knows their data directories before it first votes, so a founder
 * that loses its disk is rejected by all of them, and cannot vote twice in a term. `known`: the ids that the node has.
 */
export function foundingOf(
  id: string,
  { nodes, force, instances }: Omit<NewCluster, 'id'>,
  known: ReadonlyMap<string, string>,
): Founding {
  const unmet = nodes.map(node => node.id).filter(other => other !== id && !known.has(other));
  const peers = Object.fromEntries(Object.entries(instances).filter(([other]) => unmet.includes(other)));
  return { peers, absent: force ? unmet.filter(other => entryOf(instances, other) === undefined) : [] };
}

/** Rejects an `init` in which a node has another data directory than the one that this node knows. */
export function checkInstances(instances: Instances, known: ReadonlyMap<string, string>): void {
  for (const [id, instance] of Object.entries(instances))
    if ((known.get(id) ?? instance) !== instance) refuse('CLUSTER_MISMATCH', lostData(id));
}

/** Refuses a list of nodes in which this node is missing, or has the port of another program. */
export function checkOwnEntry(nodes: readonly NodeAddress[], { id, address }: NodeAddress): void {
  const own = nodes.find(node => node.id === id);
  if (own === undefined)
    refuse('BAD_REQUEST', `this is ${id}, which is missing in the list; add ${id}=${address}`);
  if (parseAddress(own.address).port !== parseAddress(address).port)
    refuse('BAD_REQUEST', `${id} listens on ${address}, but the list says ${own.address}; correct the list`);
}

/**
 * Makes all other nodes of a new cluster begin with the same list. It first asks each node whether it waits for a
 * cluster, so that a wrong address changes nothing. Then it sends the list to each. A node that has already begun with
 * this list counts as a success, so an interrupted `init` can be repeated. Resolves with the data-directory ids of all
 * nodes that have answered.
 */
export async function initialiseOthers(
  others: readonly NodeAddress[],
  { id: cluster, nodes, force, instances: known }: NewCluster,
  options: AskOptions,
): Promise<Instances> {
  const ask = (node: NodeAddress, request: object) => askNode(node, request, TIMEOUT, options);
  const answers = await Promise.all(
    others.map(async node => {
      const hello = await ask(node, { op: 'hello' }).catch(outcomeOf);
      // An address that does not answer is only accepted if the operator has said so.
      if (!hello.ok && hello.error.code === 'NODE_UNREACHABLE' && !force)
        throw new RaftlineError(hello.error);
      return { node, hello, status: hello.ok ? await ask(node, { op: 'status' }).catch(outcomeOf) : hello };
    }),
  );
  const running = answers.filter(({ hello }) => hello.ok || hello.error.code !== 'NODE_UNREACHABLE');
  for (const { node, hello } of running) {
    if (!hello.ok)
      refuse('NODE_UNREACHABLE', `${node.address} is not a raftline node: ${hello.error.message}`);
    if (hello.node !== node.id) {
      refuse(
        'UNKNOWN_NODE',
        `the node at ${node.address} is ${hello.node}, not ${node.id}; correct the list`,
      );
    }
    if (hello.role !== 'uninitialised' && hello.cluster !== cluster) {
      const words = `${node.id} at ${node.address} already belongs to cluster ${hello.cluster}`;
      refuse(
        'ALREADY_INITIALISED',
        `${words}; if it has the last copy of your data, see raftline recover --help; otherwise leave it out, or give it another data directory and keep this`,
      );
    }
  }
  const begun = running.filter(({ hello }) => hello.ok && hello.role !== 'uninitialised');
  const holder = begun.find(({ status }) => !status.ok || hasDataIn(status));
  // Empty nodes must not outvote the last copy. If most nodes have begun, one more empty node is no danger.
  if (holder !== undefined && begun.length * 2 <= nodes.length) {
    const words = `${holder.node.id} at ${holder.node.address} has data of this cluster, and most other nodes have none`;
    refuse('ALREADY_INITIALISED', `${words}: to go on with that data, see raftline recover --help`);
  }
  const lost = running.find(({ status }) => status.ok && status.lost === true);
  if (lost !== undefined && (!force || begun.length > 0)) refuseLost(lost.node.id);
  const list = Object.fromEntries(nodes.map(({ id, address }) => [id, address]));
  const init = { op: 'init', nodes: list, forward: false, ...(force && { force }) };
  const reported = running.flatMap(({ node, status }) =>
    status.ok && typeof status.instance === 'string' ? [[node.id, status.instance] as const] : [],
  );
  const instances = { ...Object.fromEntries(reported), ...known };
  const send = async (node: NodeAddress): Promise<Outcome> => {
    const reply = await ask(node, { ...init, instances });
    // Version 0.3.0 and earlier do not know the field, and learn the ids from the first handshakes.
    return !reply.ok && reply.error.code === 'BAD_REQUEST' ? ask(node, init) : reply;
  };
  // In parallel, since distant nodes would take too long one after the other.
  const replies = await Promise.all(
    running.map(async ({ node }) => ({ node, reply: await send(node).catch(outcomeOf) })),
  );
  const ready = replies.flatMap(({ node, reply }) => (reply.ok ? [node.id] : []));
  for (const { node, reply } of replies)
    if (!reply.ok && reply.error.code === 'ALREADY_INITIALISED') taken(node, reply.error, ready);
  for (const { reply } of replies)
    if (!reply.ok && reply.error.code === 'CLUSTER_MISMATCH') throw new RaftlineError(reply.error);
  for (const { reply } of replies) if (!reply.ok) unknown(reply.error);
  return instances;
}

/** Refuses a node that has lost its data: another node may still have a copy. */
export function refuseLost(id: string): never {
  const words = `if no node has a copy any more, begin a new cluster with raftline init --force`;
  refuse('CLUSTER_MISMATCH', `${lostData(id)}; ${words}`);
}

/** A node joined another cluster after the first question, by another `init`. Repeating this one does not help. */
function taken({ id, address }: NodeAddress, { message }: Failure, begun: readonly string[]): never {
  const left =
    begun.length === 0
      ? 'nothing was changed'
      : `${begun.join(', ')} began with this list, and can join another cluster only with another data directory`;
  const words = `${id} at ${address} has meanwhile begun with another list (${message}); ${left}`;
  throw new RaftlineError(failure('ALREADY_INITIALISED', words, { definite: begun.length === 0, begun }));
}

/** Only some nodes may have begun. The same `init` can be repeated. */
function unknown({ message }: Failure): never {
  const words = `${message}; some nodes may have begun already: send the same init again`;
  throw new RaftlineError(failure('NODE_UNREACHABLE', words, { definite: false }));
}

/**
 * Writes the configuration of a new cluster as the first entry of the log. All nodes with the same list write the same
 * entry, so it counts as committed. After a crash, the disk may hold a later vote but not this entry. That vote is
 * kept.
 */
export function writeFirstEntry(storage: Storage, found: Vote, nodes: readonly NodeAddress[]): Recovered {
  const vote = found.term > 0 ? found : { term: 1, votedFor: null };
  const entry = { index: 1, term: 1, command: initialConfiguration(nodes), size: 64 * nodes.length };
  storage.write({ mark: 0, vote, entries: [entry], commit: 1 });
  return { vote, base: { index: 0, term: 0 }, entries: [entry], commit: 1 };
}
