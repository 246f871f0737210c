import type { NodeAddress } from '../../src/wire/address.ts';
import type { Switchboard } from '../cluster/switchboard.ts';

export interface ClusterLayout {
  readonly nodes: readonly NodeAddress[];
  /** The initial configuration, if some of the nodes are outside it. */
  readonly voters: readonly string[] | undefined;
  readonly switchboard: Switchboard;
}

/** The contract's flags that describe the cluster. Each node reaches the others through routes of its own. */
export async function contractFlags(
  id: string,
  { nodes, voters, switchboard }: ClusterLayout,
): Promise<string[]> {
  const entries: string[] = [];
  for (const node of nodes)
    entries.push(`${node.id}=${node.id === id ? node.address : await switchboard.openRoute(id, node.id)}`);
  return ['--nodes', entries.join(','), ...(voters === undefined ? [] : ['--voters', voters.join(',')])];
}

/** Makes raftline compact as often as the contract demands. Its defaults are for production. */
const RAFTLINE_COMPACTION_FLAGS = Object.entries({
  'compact-entries': 100,
  'tail-entries': 10,
  'segment-bytes': 131_072,
  'history-revisions': 1,
}).flatMap(([name, value]) => [`--${name}`, String(value)]);

/**
 * Replaces `contractFlags` for raftline itself. It replicates the members' addresses, so nodes cannot each have their
 * own routes. They use the switchboard as an HTTP proxy instead.
 */
export function raftlineFlags(id: string, { nodes, voters, switchboard }: ClusterLayout): string[] {
  const founders = nodes.filter(node => voters?.includes(node.id) ?? true);
  const list = founders.map(node => `${node.id}=${node.address}`).join(',');
  return [
    ...(founders.some(node => node.id === id) ? ['--nodes', list] : []),
    ...(nodes.length > 1 ? ['--peer-proxy', switchboard.proxyOf(id)] : []),
    ...RAFTLINE_COMPACTION_FLAGS,
  ];
}
