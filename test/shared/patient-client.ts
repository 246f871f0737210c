import { type Client, type ClientOptions, connect } from '../../client/client.ts';

/** A client that waits longer for an answer than that of an application, since a machine with many tests is busy. */
export function connectWithLongTimeout(
  addresses: string | readonly string[],
  options: ClientOptions = {},
): Client {
  return connect(addresses, { timeout: 30_000, ...options });
}
