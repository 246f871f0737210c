import { formCluster } from '../../../cli/commands/nodes/discovery.ts';
import { joinCluster, rejoinCluster } from '../../../cli/commands/nodes/join.ts';
import type { NodeAddress } from '../../../src/wire/address.ts';
import { BOOTSTRAP_DELAY_MS } from '../../../src/wire/limits.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import type { TestNodeOptions } from '../../shared/test-node.ts';

export const IDS = ['n1', 'n2', 'n3'];

export interface ServeOptions extends TestNodeOptions {
  /** The id of the node for `--join`. */
  readonly join?: string;
  /** The addresses for `--join`, in place of `join`. */
  readonly seeds?: readonly string[];
  /** The address of the registry for `--discovery`. */
  readonly discovery?: string;
}

/** A `TestCluster` whose three nodes also do what `serve` adds to a node: they join, discover and rejoin a cluster. */
export class ServedCluster extends TestCluster {
  readonly #procedures = new Map<
    string,
    { readonly stop: AbortController; readonly runs: Promise<void>[] }
  >();

  /** Gives the nodes their addresses. */
  async reserveAddresses(): Promise<void> {
    for (const id of IDS) this.node(id).address = await freeAddress();
  }

  /** The value of `--nodes` for these nodes. */
  members(ids: readonly string[] = IDS): NodeAddress[] {
    return ids.map(id => ({ id, address: this.address(id) }));
  }

  async serve(
    id: string,
    {
      join,
      seeds = join === undefined ? undefined : [this.address(join)],
      discovery,
      ...options
    }: ServeOptions = {},
  ): Promise<void> {
    await this.start(id, { bootstrapDelayMs: BOOTSTRAP_DELAY_MS, ...options });
    const { address, directory: data, running } = this.node(id);
    const stop = new AbortController();
    const runs: Promise<void>[] = [];
    this.#procedures.set(id, { stop, runs });
    // `serve` would exit if joining were rejected. Keeping the node running is the stricter test.
    const run = (procedure: Promise<void>) => runs.push(procedure.catch(() => {}));
    const { security, nodes = [] } = options;
    const common = { self: { id, address }, log: () => {}, signal: stop.signal, wantsVote: true, security };
    const others = nodes.filter(node => node.id !== id).map(node => node.address);
    running?.onMemberState?.(state => {
      if (state === 'released' && others.length > 0) run(rejoinCluster({ ...common, seeds: others }));
    });
    const { cluster, incarnation } = await this.status(id);
    if (seeds) run(joinCluster({ ...common, cluster, incarnation, seeds }));
    if (discovery !== undefined)
      run(
        formCluster({
          ...common,
          discoveryTarget: { addresses: discovery, token: 'test' },
          size: IDS.length,
          data,
        }),
      );
  }

  override async stop(...ids: string[]): Promise<void> {
    await Promise.all(ids.flatMap(id => [this.#endProcedures(id), super.stop(id)]));
  }

  /** Like `kill -9`. */
  async kill(...ids: string[]): Promise<void> {
    for (const id of ids) this.node(id).kill();
    await Promise.all(ids.map(id => this.#endProcedures(id)));
  }

  override async close(): Promise<void> {
    await Promise.all(this.ids.map(id => this.#endProcedures(id)));
    await super.close();
  }

  async #endProcedures(id: string): Promise<void> {
    const { stop, runs = [] } = this.#procedures.get(id) ?? {};
    stop?.abort();
    await Promise.all(runs);
  }

  waitForVoters(...ids: string[]): Promise<void> {
    return eventually(`${ids.join(', ')} are voters with a leader`, async () => {
      const statuses = await Promise.all(ids.map(id => this.status(id)));
      const isVoter = ({ role }: { role: string }): boolean => role === 'voter';
      return statuses.every(
        ({ members, leader, origin, commit, log }) =>
          leader !== null &&
          origin !== undefined &&
          commit === log.last &&
          members.filter(isVoter).length === ids.length,
      );
    });
  }

  waitUntilLost(id: string): Promise<void> {
    return eventually(
      `${id} knows that it has lost its data`,
      async () => (await this.status(id)).lost === true,
    );
  }
}
