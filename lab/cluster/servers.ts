import type { Stage } from '../../server/stages/stages.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import type { Status } from '../../src/wire/status.ts';
import type { NodeProcess, ProcessOptions } from './node-process.ts';
import type { Switchboard } from './switchboard.ts';

/** How the nodes of a cluster are run. `onReport` is required for slow motion. */
export interface ServerOptions
  extends Pick<ProcessOptions, 'program' | 'onEnd' | 'onLine' | 'onOutput' | 'onReport'> {
  /** The parent of the nodes' data directories, at the stages that persist data. */
  readonly data?: string;
  /** Whether each node opens an etcd port, if its stage supports one. With `firstPort`, those are etcd's usual ports. */
  readonly hasEtcd?: boolean;
  /**
   * Whether the nodes reach each other through the switchboard, which network faults and small servers need. It runs in
   * this process, so no message passes while the process is blocked or waits for a CPU.
   */
  readonly hasSwitchboard?: boolean;
  readonly flags?: readonly string[];
  /** Further flags for one node, such as those that name its certificate. */
  readonly flagsOf?: (id: string) => readonly string[] | Promise<readonly string[]>;
  /** Flags for Node.js in the process of a node. */
  readonly nodeFlags?: (id: string) => readonly string[];
}

/** A new node's place in its cluster. A node that neither founds nor joins it waits to be added. */
export interface Placement {
  readonly founders: readonly NodeAddress[];
  /** The running nodes, if `addVoter` is about to be called for the new one. */
  readonly joinThrough?: readonly NodeProcess[] | undefined;
  /** A second port that is reserved for this node. */
  readonly sparePort?: number | undefined;
}

/** What differs between a cluster of production servers and one of a stage's small servers (lab/servers). */
export interface Servers {
  /** Whether a follower passes a write on to its leader. */
  readonly forwardsWrites: boolean;
  /** Whether the nodes serve this command of `raftline`. By default they serve all. */
  serves?(command: string): boolean;
  /** Creates a node, without starting it. */
  createNode(member: NodeAddress, placement: Placement): Promise<NodeProcess>;
  /** Whether the leader with this status is connected to all other members. */
  isConnected(leader: Status): boolean;
  /** Resolves once a node that has just started is a voter. `others` are running. */
  addVoter(node: NodeProcess, others: readonly NodeProcess[]): Promise<void>;
  /** Resolves once the node is no longer a member. `others` are running. */
  removeMember(node: NodeProcess, others: readonly NodeProcess[]): Promise<void>;
}

export type ServersConstructor = new (
  stage: Stage,
  switchboard: Switchboard,
  options: ServerOptions,
) => Servers;
