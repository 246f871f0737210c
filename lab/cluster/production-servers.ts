import { join } from 'node:path';
import { connect } from '../../client/client.ts';
import { ClientError } from '../../client/errors.ts';
import type { Stage } from '../../server/stages/stages.ts';
import { formatAddress, type NodeAddress, parseAddress } from '../../src/wire/address.ts';
import { OPS } from '../../src/wire/ops.ts';
import type { Status } from '../../src/wire/status.ts';
import { fetchReply, NodeProcess, StartFailure } from './node-process.ts';
import { poll } from './poll.ts';
import { etcdPortFor } from './ports.ts';
import type { Placement, ServerOptions, Servers } from './servers.ts';
import type { Switchboard } from './switchboard.ts';

const JOIN_TIMEOUT_MS = 60_000;
const REMOVE_TIMEOUT_MS = 10_000;
/** How long the remaining nodes have to show a removal whose reply was lost. */
const REMOVAL_CHECK_TIMEOUT_MS = 5_000;

/** Nodes that run `raftline serve`. They report their own state, and can use the switchboard as their proxy. */
export class ProductionServers implements Servers {
  readonly forwardsWrites = true;
  readonly #stage: Stage;
  readonly #switchboard: Switchboard;
  readonly #options: ServerOptions;

  constructor(stage: Stage, switchboard: Switchboard, options: ServerOptions) {
    this.#stage = stage;
    this.#switchboard = switchboard;
    this.#options = options;
  }

  async createNode(member: NodeAddress, placement: Placement): Promise<NodeProcess> {
    const { id, address } = member;
    const { data, flags = [], flagsOf, nodeFlags, hasSwitchboard, ...others } = this.#options;
    const { number, hasPeers } = this.#stage;
    const allFlags = ['--stage', String(number)];
    if (hasPeers) allFlags.push(...membershipFlags(id, placement));
    allFlags.push(...(await this.#etcdFlags(address, placement.sparePort)));
    if (hasPeers && hasSwitchboard) allFlags.push('--peer-proxy', this.#switchboard.proxyOf(id));
    if (data !== undefined) allFlags.push('--data', join(data, id));
    allFlags.push(...flags, ...((await flagsOf?.(id)) ?? []));
    return new NodeProcess(member, { ...others, flags: allFlags, nodeFlags: nodeFlags?.(id) ?? [] });
  }

  async #etcdFlags(address: string, reservedPort: number | undefined): Promise<string[]> {
    if (!this.#options.hasEtcd || this.#stage.number < OPS.grant.stage) return [];
    const port = reservedPort ?? (await etcdPortFor(parseAddress(address).port));
    return ['--etcd', formatAddress({ host: '127.0.0.1', port })];
  }

  isConnected({ members }: Status): boolean {
    return members.every(({ active }) => active);
  }

  /** The node was started with `--join`, so it adds itself. */
  async addVoter(node: NodeProcess): Promise<void> {
    const { id } = node;
    const isVoter = async () => {
      if (node.state !== 'running') throw new StartFailure(id, node.exit, node.stderr);
      return (await fetchMembers(node))?.some(member => member.id === id && member.role === 'voter');
    };
    if (await poll(isVoter, JOIN_TIMEOUT_MS)) return;
    throw new Error(`${id} is running, but is not a voter after ${JOIN_TIMEOUT_MS / 1_000} s: see status`);
  }

  /**
   * A lost reply leaves the outcome unknown: a leader that removes itself may exit before it replies. The remaining
   * nodes are then checked, and the request is retried if necessary.
   */
  async removeMember({ id }: NodeProcess, others: readonly NodeProcess[]): Promise<void> {
    const isRemoved = async () =>
      (await Promise.all(others.map(fetchMembers))).some(members =>
        members?.every(member => member.id !== id),
      );
    // The client retries if the leader has just died.
    await using client = connect(others.map(({ address }) => address));
    for (const deadline = performance.now() + REMOVE_TIMEOUT_MS; ;) {
      try {
        await client.request('remove-node', { node: id }, { timeout: REMOVE_TIMEOUT_MS });
        return;
      } catch (error) {
        const isOutcomeUnknown = error instanceof ClientError && !error.definite;
        if (isOutcomeUnknown && (await poll(isRemoved, REMOVAL_CHECK_TIMEOUT_MS))) return;
        if (!isOutcomeUnknown || performance.now() > deadline) throw error;
      }
    }
  }
}

/** The members as a node reports them; undefined if the node does not respond. */
async function fetchMembers(node: NodeProcess): Promise<Status['members'] | undefined> {
  return (await fetchReply<Pick<Status, 'members'>>(node, { op: 'members' }))?.members;
}

function membershipFlags(id: string, { founders, joinThrough }: Placement): string[] {
  if (joinThrough !== undefined) return ['--join', joinThrough.map(({ address }) => address).join(',')];
  if (!founders.some(founder => founder.id === id)) return [];
  return ['--nodes', founders.map(founder => `${founder.id}=${founder.address}`).join(',')];
}
