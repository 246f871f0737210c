import { setImmediate } from 'node:timers/promises';
import { type Client, type ClientError, connect } from '../../../client/client.ts';
import { itReacts } from '../../shared/reactions.ts';
import { OK, reply, startScriptedServer } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';

const RETRIED = 'sends the request again, and the call succeeds';
const GIVEN_UP = 'does not send the request again, and the call fails with LEADER_LOST, "definite": false';

type Send = (client: Client) => Promise<unknown>;

/** Sends a request to a server that closes the connection instead of replying to the first attempt. */
async function loseReply(
  op: string,
  send: Send,
  hasSessions: boolean,
  awaitsRetry: boolean,
): Promise<string> {
  const attempts = () => server.received.filter(request => request.op === op).length;
  const server = await startScriptedServer(
    (request, socket) => {
      if (request.op === op && attempts() === 1) socket.destroy();
      else reply(socket, request.id, { ...OK, session: 1, items: [], next: null });
    },
    { hasSessions },
  );
  const client = connect(server.address);
  try {
    let outcome = 'is left waiting';
    const call = send(client).then(
      () => {
        outcome = 'succeeds';
      },
      ({ code, definite }: ClientError) => {
        outcome = `fails with ${code}, "definite": ${definite}`;
      },
    );
    if (awaitsRetry) await call;
    else {
      // A later request ends only after the client has handled the lost connection.
      await server.waitForRequests(1);
      await client.get('/later').catch(() => {});
      await setImmediate();
    }
    return `${attempts() > 1 ? 'sends' : 'does not send'} the request again, and the call ${outcome}`;
  } finally {
    await client.close();
    await server.close();
  }
}

describe(
  'stage 1: requests on a lost connection (exercise 1/retry)',
  simulated(() => {
    const set: Send = client => client.set('/k', 'v');
    const cases: readonly (readonly [string, string, Send, boolean, string])[] = [
      ['a get is retried', 'get', client => client.get('/k'), false, RETRIED],
      [
        'every other read is retried too',
        'list',
        client => client.request('list', { prefix: '/' }),
        false,
        RETRIED,
      ],
      ['a write that could be applied twice is not retried', 'set', set, false, GIVEN_UP],
      ['a write that the cluster deduplicates is retried', 'set', set, true, RETRIED],
    ];
    for (const [title, op, send, hasSessions, expected] of cases) {
      const session = hasSessions ? 'with a session and a sequence number' : 'without a session';
      const state = `the client has sent a ${op} request ${session}, and has no reply yet`;
      itReacts(title, { state, message: 'the connection closes', expected }, () =>
        loseReply(op, send, hasSessions, expected === RETRIED),
      );
    }
  }),
);
