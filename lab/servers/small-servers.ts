import { join } from 'node:path';
import { type Client, connect } from '../../client/client.ts';
import type { Stage } from '../../server/stages/stages.ts';
import { type NodeAddress, parseAddress } from '../../src/wire/address.ts';
import type { Status } from '../../src/wire/status.ts';
import { fetchReply, type NodeProcess } from '../cluster/node-process.ts';
import type { Placement, ServerOptions, Servers } from '../cluster/servers.ts';
import type { Switchboard, TunnelEnds } from '../cluster/switchboard.ts';
import { SmallServer } from './small-server.ts';
import { createGrpcTap, type Tap, tapLines } from './wiretap.ts';

const STAGE_WITH_GRPC = 3;
const STAGE_WITH_MEMBERSHIP = 8;
/** The commands of `raftline` that need only the operations of a small server. */
const COMMANDS = ['get', 'set', 'remove', 'list', 'ping', 'status', 'hello'];
const MEMBERSHIP_COMMANDS = ['add-learner', 'change-membership'];
const CHANGE_TIMEOUT_MS = 10_000;

/** Nodes that run a stage's server.ts. The lab breaks and observes them from outside, so they need no code for it. */
export class SmallServers implements Servers {
  readonly forwardsWrites = false;
  readonly #stage: Stage;
  readonly #switchboard: Switchboard;
  readonly #options: ServerOptions;
  readonly #tap: Tap;
  readonly #nodes = new Map<string, SmallServer>();
  /** The port of the switchboard's route for each ordered pair of nodes. */
  readonly #routePorts = new Map<string, number>();
  readonly #openTunnels = new Map<TunnelEnds, string>();

  constructor(stage: Stage, switchboard: Switchboard, options: ServerOptions) {
    this.#stage = stage;
    this.#switchboard = switchboard;
    this.#options = options;
    this.#tap = stage.number === STAGE_WITH_GRPC ? createGrpcTap() : tapLines;
    switchboard.onTunnel = (from, to, ends) => this.#onTunnel(from, to, ends);
  }

  serves(command: string): boolean {
    if (MEMBERSHIP_COMMANDS.includes(command)) return this.#stage.number >= STAGE_WITH_MEMBERSHIP;
    return COMMANDS.includes(command);
  }

  async createNode(member: NodeAddress, { founders }: Placement): Promise<NodeProcess> {
    const { id } = member;
    const { data: parent, flags: _, flagsOf, nodeFlags, ...others } = this.#options;
    for (const other of this.#nodes.keys()) {
      await this.#openRoute(id, other);
      await this.#openRoute(other, id);
    }
    const data = parent === undefined ? undefined : join(parent, id);
    const node = new SmallServer(member, {
      ...others,
      stage: this.#stage.number,
      data,
      nodeFlags: nodeFlags?.(id) ?? [],
      flags: this.#flagsOf(member, founders, data),
      onUpOrDown: () => this.#sendRoutes(),
    });
    this.#nodes.set(id, node);
    this.#sendRoutes();
    return node;
  }

  #flagsOf(member: NodeAddress, founders: readonly NodeAddress[], data: string | undefined): string[] {
    const { id, address } = member;
    if (!this.#stage.hasPeers) return [String(parseAddress(address).port)];
    const isFounder = founders.some(founder => founder.id === id);
    const known = isFounder ? founders : [...founders, member];
    return [
      ...['--id', id, '--listen', address],
      ...['--nodes', known.map(node => `${node.id}=${node.address}`).join()],
      ...(data === undefined ? [] : ['--data', data]),
      ...(isFounder ? [] : ['--voters', founders.map(founder => founder.id).join()]),
    ];
  }

  async #openRoute(from: string, to: string): Promise<void> {
    this.#routePorts.set(pairOf(from, to), parseAddress(await this.#switchboard.openRoute(from, to)).port);
  }

  #sendRoutes(): void {
    const nodes = [...this.#nodes.values()];
    for (const node of nodes) {
      const routes = nodes
        .filter(other => other !== node)
        .map(({ id, address, isListening }) => [
          parseAddress(address).port,
          isListening ? this.#routePorts.get(pairOf(node.id, id)) : null,
        ]);
      node.setRoutes(Object.fromEntries(routes));
    }
  }

  #onTunnel(from: string, to: string, ends: TunnelEnds): void {
    for (const end of ends) end.on('close', () => this.#openTunnels.delete(ends));
    this.#tap(ends, {
      onOpen: () => this.#openTunnels.set(ends, pairOf(from, to)),
      onMessage: (message, isFromCaller) => {
        const [sender, receiver] = isFromCaller ? [from, to] : [to, from];
        this.#nodes.get(sender)?.observer.onSent(receiver, message);
        this.#nodes.get(receiver)?.observer.onAddressed(sender, message);
      },
    });
  }

  /** The leader of stages 2 and 3 does not report its connections, so the lab checks those that it carries. */
  isConnected({ node: leader, members }: Status): boolean {
    const open = new Set(this.#openTunnels.values());
    return members.every(
      ({ id }) => id === leader || (open.has(pairOf(leader, id)) && open.has(pairOf(id, leader))),
    );
  }

  async addVoter(node: NodeProcess, others: readonly NodeProcess[]): Promise<void> {
    const { id, address } = node;
    await using client = connect(others.map(other => other.address));
    const { members } = await client.request(
      'add-learner',
      { node: { id, address } },
      { timeout: CHANGE_TIMEOUT_MS },
    );
    await changeVoters(client, [...votersOf(members as Status['members']), id]);
  }

  async removeMember({ id }: NodeProcess, others: readonly NodeProcess[]): Promise<void> {
    const statuses = await Promise.all(others.map(other => fetchReply<Status>(other, { op: 'status' })));
    // The node that has committed the most knows the latest members.
    const [latest] = statuses.filter(status => status !== undefined).sort((a, b) => b.commit - a.commit);
    if (latest === undefined) throw new Error(`no other node responds, so ${id} cannot be removed`);
    const role = latest.members.find(member => member.id === id)?.role;
    if (role === 'learner')
      throw new Error(`the small server removes only voters: promote ${id} with change-membership first`);
    if (role === undefined) return;
    await using client = connect(others.map(other => other.address));
    await changeVoters(
      client,
      votersOf(latest.members).filter(voter => voter !== id),
    );
  }
}

function pairOf(from: string, to: string): string {
  return `${from} ${to}`;
}

function votersOf(members: Status['members']): string[] {
  return members.filter(({ role }) => role === 'voter').map(({ id }) => id);
}

async function changeVoters(client: Client, members: readonly string[]): Promise<void> {
  await client.request('change-membership', { members }, { timeout: CHANGE_TIMEOUT_MS });
}
