import { isLoopback, isWildcardHost, type NodeAddress, parseAddress } from '../../src/wire/address.ts';

/**
 * The command that gives a node this address in its cluster, where it has the address `advertised` so far. A host that
 * other machines cannot dial becomes a placeholder, since the command would cut the node off.
 */
export function addLearnerCommand({ id, address }: NodeAddress, advertised: string = address): string {
  const { host, port } = parseAddress(address);
  const isLocalOnly = isLoopback(host) && !isLoopback(parseAddress(advertised).host);
  return `raftline add-learner --node ${id}=${isWildcardHost(host) || isLocalOnly ? `HOST:${port}` : address}`;
}
