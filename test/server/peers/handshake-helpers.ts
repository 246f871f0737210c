import { expect } from 'chai';
import type { Security } from '../../../server/net/security.ts';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import type { LineClient, Reply } from '../../../tools/shared/line-client.ts';
import type { TestCluster } from '../../shared/test-cluster.ts';

/** Sends a handshake message, and returns the reply. After a rejection, waits for the connection to close. */
export async function handshakeReply(client: LineClient, hello: object): Promise<Reply> {
  client.send(hello);
  const reply = await client.readReply();
  if (!reply.ok) await client.waitForClose();
  return reply;
}

/** Starts the first nodes of the cluster of n1 and n2, each with its own credentials. Resolves with n2's address. */
export async function startPair(cluster: TestCluster, ...credentials: readonly Security[]): Promise<string> {
  const nodes = (await freeAddresses(2)).map((address, index) => ({ id: `n${index + 1}`, address }));
  for (const [index, security] of credentials.entries()) {
    const { id = '', address = '' } = nodes[index] ?? {};
    cluster.node(id).address = address;
    await cluster.start(id, { nodes, security });
  }
  return nodes[1]?.address ?? '';
}

/** Sends handshakes in which one field is an object that cannot be converted to a string. The node must survive. */
export async function sendMalformedHandshakes(cluster: TestCluster, security: Security): Promise<void> {
  const address = await startPair(cluster, security);
  const { cluster: name } = await cluster.status('n1');
  const valid = {
    protocol: 1,
    cluster: name,
    from: 'n2',
    to: 'n1',
    level: 99,
    member: 0,
    instance: 'x',
    address,
  };
  const send = async (field: string, content: string) => {
    const others = JSON.stringify({ ...valid, [field]: undefined }).slice(1, -1);
    const client = await cluster.connect(cluster.address('n1'));
    await client.request(`{"op":"peer",${others},"${field}":${content}}`);
    await client.close();
  };
  const contents = ['{"toString":1,"valueOf":1}', '['.repeat(50_000) + ']'.repeat(50_000)];
  for (const field of [...Object.keys(valid), 'asks', 'nonce', 'statement', 'origin'])
    for (const content of contents) await send(field, content);
  expect(await cluster.request('n1', { op: 'ping' })).to.include({ ok: true });
}
