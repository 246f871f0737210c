import { parseAddress } from '../../../src/wire/address.ts';
import { KvClient } from '../../../stages/1-client/client.ts';
import { itReacts } from '../../shared/reactions.ts';
import { reply, startScriptedServer } from '../../shared/scripted-server.ts';

const RETRIED = 'tries again, and the request succeeds';
const GIVEN_UP = 'gives up with "definite": false';

/** Makes a request whose first connection closes, before or after the request is sent. A second attempt succeeds. */
async function loseConnection(op: string, isSent: boolean): Promise<string> {
  const server = await startScriptedServer(({ id }, socket, requestNumber) => {
    if (isSent && requestNumber === 1) socket.destroy();
    else reply(socket, id);
  });
  const client = new KvClient({ port: parseAddress(server.address).port, timeoutMs: 60_000 });
  try {
    const request = client.request({ op });
    if (!isSent) client.close(); // the socket is still connecting
    const outcome = await request;
    return outcome.ok ? RETRIED : `gives up with "definite": ${outcome.error.definite}`;
  } finally {
    client.close();
    await server.close();
  }
}

describe('stage 1: requests on a lost connection (exercise 1/retry)', () => {
  for (const [title, op, isSent, expected] of [
    ['a get is retried', 'get', true, RETRIED],
    ['every other read is retried too', 'list', true, RETRIED],
    ['a set that could be applied twice is not retried', 'set', true, GIVEN_UP],
    ['a remove that could be applied twice is not retried', 'remove', true, GIVEN_UP],
    ['a write that was never sent is retried', 'set', false, RETRIED],
  ] as const) {
    const state = isSent
      ? `the client has sent a ${op} request, and has no reply yet`
      : `the client is connecting in order to send a ${op} request`;
    itReacts(title, { state, message: 'the connection fails', expected }, () => loseConnection(op, isSent));
  }
});
