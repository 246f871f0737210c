import { type Client, type ClientOptions, connect } from '../../client/client.ts';

/** A client with a longer timeout than the default, since tests keep the machine busy. */
export function connectWithLongTimeout(
  addresses: string | readonly string[],
  options: ClientOptions = {},
): Client {
  return connect(addresses, { timeout: 30_000, ...options });
}
