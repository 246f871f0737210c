/* What commands about the cluster itself need from a client's connection, beyond its public interface. */
import { Resolver } from '../../../src/ports/resolver.ts';
import { type Client, type ClientOptions, connect } from '../../client.ts';
import { contextOfClient } from '../../config/target.ts';
import { currentPlatform } from '../../connection/platform.ts';
import { RESOLVER, type RootOptions } from '../../root.ts';

/** Like `connect`, but may use the last good lookup of this process. The caller must check which node has answered. */
export function connectWithKnownLookups(address: string, options: ClientOptions): Client {
  const rootOptions: RootOptions = { ...options, [RESOLVER]: Resolver.of(currentPlatform()) };
  return connect(address, rootOptions);
}

/** The default timeout of the client's requests, in milliseconds. */
export function timeoutOf(client: Client): number {
  return contextOfClient(client).timeout;
}

/** Sends the next request to the client's next address. */
export function switchNode(client: Client, reason: string): void {
  contextOfClient(client).switchNode(reason);
}
