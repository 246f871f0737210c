import { expect } from 'chai';
import { LineClient } from '../../../../tools/shared/line-client.ts';

export const MEBIBYTE = 1_048_576;

/** The error codes for an invalid request. */
export const REJECTION_CODES = [
  'BAD_JSON',
  'BAD_REQUEST',
  'UNKNOWN_OP',
  'TOO_LARGE',
  'WRONG_STAGE',
  'CONFLICT',
];

/** A request whose reply has a megabyte, after `fillPage`. */
export const LIST_PAGE = '{"op":"list","prefix":"/heavy/","values":true}\n';

/** Writes two keys below `/heavy/` whose values fill a page of `list`. */
export async function fillPage(client: LineClient): Promise<void> {
  const value = 'v'.repeat(500_000);
  client.send({ op: 'set', key: '/heavy/1', value }, { op: 'set', key: '/heavy/2', value });
  for (const reply of await client.readReplies(2)) expect(reply.ok).to.equal(true);
}

/** Returns a function that connects to a node. Its connections are closed after each test of the current suite. */
export function connectorTo(
  address: () => string,
): (options?: { halfOpen?: boolean }) => Promise<LineClient> {
  const clients: LineClient[] = [];
  afterEach(() => Promise.all(clients.splice(0).map(client => client.close())));
  return async options => {
    const client = await LineClient.connect(address(), options);
    clients.push(client);
    return client;
  };
}
