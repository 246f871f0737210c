import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { long } from '../../shared/long.ts';
import { Program } from '../../shared/program.ts';

const SECRET = 'battery-staple';

/** Sends requests with secrets to a new node, and resolves with all that it has printed. */
async function outputWith(DEBUG: string): Promise<string> {
  const address = await freeAddress();
  const node = new Program(['serve', '--temporary', '--transport', 'grpc', '--listen', address], 'pipe', {
    DEBUG,
  });
  const [lines, grpc] = [
    connect(address, { timeout: 50_000 }),
    connect(`grpc://${address}`, { timeout: 50_000 }),
  ];
  try {
    await node.waitForOutput(/listens on/);
    await lines.set('/two\nlines', SECRET);
    await grpc.set('/grpc', SECRET);
    for (const request of [
      { op: 'set', key: '/grpc', value: SECRET, if: { value: `not ${SECRET}` } },
      { op: 'txn', then: [{ op: 'set', key: '/txn', value: SECRET }] },
      { op: 'auth', user: SECRET, password: SECRET },
      { op: SECRET },
    ])
      await LineClient.request(address, request);
  } finally {
    await Promise.all([lines.close(), grpc.close()]).finally(() => node.terminate());
  }
  return node.output + node.errors;
}

long.describe('the debug log of a node', () => {
  it('shows the operation, key and outcome of each request, and no value or password', async () => {
    const output = await outputWith('raftline:*');
    expect(output.match(/(?<=raftline:requests ).*/g)).to.include.members([
      'set "/two\\nlines" → ok',
      'set "/grpc" → ok',
      'set "/grpc" → CONFLICT',
      'txn (set "/txn") → ok',
      'auth → UNAUTHENTICATED',
      'an invalid request → UNKNOWN_OP',
    ]);
    expect(output).not.to.include(SECRET);
  });

  it('shows no request if their namespace is off', async () => {
    expect(await outputWith('raftline:*,-raftline:requests')).not.to.include('/grpc');
  });
});
