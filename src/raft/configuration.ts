/** The membership of a cluster. Configurations are stored as log entries (§6). */
export interface Configuration {
  readonly op: 'configure';
  /** The address of each member, by its id. Members that do not vote are learners. */
  readonly nodes: Readonly<Record<string, string>>;
  readonly voters: readonly string[];
  /** The outgoing voters (C_old). Set only during joint consensus, when a majority of them must agree too (§6). */
  readonly old?: readonly string[];
  /** The data-directory id of each node that was added to a running cluster. */
  readonly instances?: Readonly<Record<string, string>>;
  /** A random id chosen by the first leader. It distinguishes clusters bootstrapped from the same node list. */
  readonly origin?: string;
}

/** The configuration of a node that has not joined a cluster. With no voters, it never has a quorum. */
export const NO_CONFIGURATION: Configuration = { op: 'configure', nodes: {}, voters: [] };

/** The configuration of a new cluster: all nodes vote. */
export function initialConfiguration(
  nodes: readonly { readonly id: string; readonly address: string }[],
): Configuration {
  return {
    op: 'configure',
    nodes: Object.fromEntries(nodes.map(({ id, address }) => [id, address])),
    voters: nodes.map(({ id }) => id),
  };
}

export function isConfiguration(command: unknown): command is Configuration {
  return typeof command === 'object' && command !== null && 'op' in command && command.op === 'configure';
}

/** The joint configuration C_old,new, in which decisions need a majority of both voter sets (§6). */
export function jointConfiguration(from: Configuration, to: Configuration): Configuration {
  return configurationOf({
    nodes: { ...from.nodes, ...to.nodes },
    voters: to.voters,
    old: from.voters,
    instances: { ...from.instances, ...to.instances },
    origin: to.origin,
  });
}

/** The configuration C_new that follows a joint one. Nodes that voted only in C_old leave the cluster. */
export function finalConfiguration(joint: Configuration): Configuration {
  const { nodes, voters, old = [], instances = {}, origin } = joint;
  const remainsMember = ([id]: readonly [string, string]) => voters.includes(id) || !old.includes(id);
  return configurationOf({
    nodes: Object.fromEntries(Object.entries(nodes).filter(remainsMember)),
    voters,
    instances: Object.fromEntries(Object.entries(instances).filter(remainsMember)),
    origin,
  });
}

type ConfigurationFields = Omit<Configuration, 'op' | 'origin'> & { readonly origin?: string | undefined };

/** Builds a configuration entry, omitting empty fields. */
export function configurationOf(fields: ConfigurationFields): Configuration {
  const { nodes, voters, old, instances = {}, origin } = fields;
  return {
    op: 'configure',
    nodes,
    voters,
    ...(old !== undefined && { old }),
    ...(Object.keys(instances).length > 0 && { instances }),
    ...(origin !== undefined && { origin }),
  };
}

export function haveSameVoters(a: Configuration, b: Configuration): boolean {
  return a.voters.length === b.voters.length && a.voters.every(id => b.voters.includes(id));
}

export function quorumOf({ voters, old }: Configuration): Quorum {
  return old === undefined ? new Quorum(voters) : new Quorum(voters, old);
}

/**
 * Majority arithmetic over the voters of one configuration. Joint consensus (§6) requires separate majorities of the
 * old and the new voters. Immutable: each configuration gets its own.
 */
export class Quorum {
  readonly #voterSets: readonly (readonly string[])[];
  /** Every voter, once. */
  readonly voters: readonly string[];

  /** One set of voters, or two while the configuration is joint. */
  constructor(...voterSets: readonly (readonly string[])[]) {
    this.#voterSets = voterSets;
    this.voters = [...new Set(voterSets.flat())];
  }

  has(id: string): boolean {
    return this.voters.includes(id);
  }

  /** Whether the voters that satisfy the predicate form a majority. */
  hasMajority(predicate: (id: string) => boolean): boolean {
    return this.#voterSets.every(voters => voters.filter(predicate).length * 2 > voters.length);
  }

  /** Whether so many voters have rejected that the rest cannot form a majority. */
  isMajorityImpossible(hasRejected: (id: string) => boolean): boolean {
    return !this.hasMajority(id => !hasRejected(id));
  }

  /** The highest value that a majority has reached, such as the match index that can be committed. */
  majorityValue(valueFor: (id: string) => number): number {
    let lowest = Number.POSITIVE_INFINITY;
    for (const voters of this.#voterSets)
      lowest = Math.min(lowest, highestMajorityValue(voters.map(valueFor)));
    return lowest;
  }
}

/** Quadratic, but cheaper than sorting: it runs for every append response, on a handful of values. */
function highestMajorityValue(values: readonly number[]): number {
  let highest = 0;
  for (const candidate of values) {
    if (candidate <= highest) continue;
    let count = 0;
    for (const value of values) if (value >= candidate) count += 1;
    if (count * 2 > values.length) highest = candidate;
  }
  return highest;
}
