/** The members of a cluster. A configuration is an entry of the log. */
export interface Configuration {
  readonly op: 'configure';
  /** The address of each member, by its id. Members that do not vote are learners. */
  readonly nodes: Readonly<Record<string, string>>;
  readonly voters: readonly string[];
  /** Set while the configuration is joint (§6): the previous voters. A majority of them must agree, too. */
  readonly old?: readonly string[];
  /** The data-directory id of each node that was added to a running cluster. */
  readonly instances?: Readonly<Record<string, string>>;
  /** A random number from the first leader. It tells this cluster from another that began with the same list of nodes. */
  readonly origin?: string;
}

/** The configuration of a node without a cluster: there are no voters, so nothing can be decided. */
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

/** The joint configuration between two sets of voters: a majority of each must agree (§6). */
export function jointConfiguration(from: Configuration, to: Configuration): Configuration {
  return configurationOf({
    nodes: { ...from.nodes, ...to.nodes },
    voters: to.voters,
    old: from.voters,
    instances: { ...from.instances, ...to.instances },
    origin: to.origin,
  });
}

/** The configuration after a joint one. Nodes that voted only in the old set are no longer members. */
export function finalConfiguration({
  nodes,
  voters,
  old = [],
  instances = {},
  origin,
}: Configuration): Configuration {
  const remainsMember = ([id]: readonly [string, string]) => voters.includes(id) || !old.includes(id);
  return configurationOf({
    nodes: Object.fromEntries(Object.entries(nodes).filter(remainsMember)),
    voters,
    instances: Object.fromEntries(Object.entries(instances).filter(remainsMember)),
    origin,
  });
}

/** What a configuration is made of. */
type ConfigurationFields = Omit<Configuration, 'op' | 'origin'> & { readonly origin?: string | undefined };

/** Makes a configuration for the log, without its empty fields. */
export function configurationOf({
  nodes,
  voters,
  old,
  instances = {},
  origin,
}: ConfigurationFields): Configuration {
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
 * The voters whose majority decides. While the configuration is joint (§6), a majority of the old voters and a majority of
 * the new ones must agree. A quorum never changes: a new configuration has a new one.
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

  /** Whether the voters that pass the test can decide. */
  hasMajority(predicate: (id: string) => boolean): boolean {
    return this.#voterSets.every(voters => voters.filter(predicate).length * 2 > voters.length);
  }

  /** Whether so many voters have refused that the others can no longer decide. */
  isMajorityImpossible(hasRejected: (id: string) => boolean): boolean {
    return !this.hasMajority(id => !hasRejected(id));
  }

  /** The highest number that a majority has reached. */
  majorityValue(valueFor: (id: string) => number): number {
    let lowest = Number.POSITIVE_INFINITY;
    for (const voters of this.#voterSets)
      lowest = Math.min(lowest, highestMajorityValue(voters.map(valueFor)));
    return lowest;
  }
}

/** The highest number that more than half have reached. It does not sort, since it runs for each answer and the list is short. */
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
