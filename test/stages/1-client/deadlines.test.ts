import { syncBuiltinESMExports } from 'node:module';
import { mock } from 'node:test';
import timers from 'node:timers/promises';
import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { KvClient } from '../../../stages/1-client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { portOf } from '../../shared/kv-conformance.ts';
import {
  OK,
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../../shared/scripted-server.ts';

const BUSY = rejection('BUSY', true, true);
const { setTimeout: sleep } = timers;

/** The small client uses Node's timers directly, so these tests replace them. */
describe('the deadlines and the backoff of the small client', () => {
  let server: ScriptedServer;
  let client: KvClient;
  let deadlines: AbortController[];
  let backoffsMs: number[];

  /** The server sends these replies, and is silent for `undefined`. Each backoff really takes `sleepMs`. */
  async function start(replies: readonly (object | undefined)[], sleepMs = 0): Promise<void> {
    server = await startScriptedServer(({ id }, socket, number) => {
      if (replies[number - 1] !== undefined) reply(socket, id, replies[number - 1]);
    });
    client = new KvClient({ port: portOf(server) });
    deadlines = [];
    backoffsMs = [];
    mock.method(AbortSignal, 'timeout', () => {
      const deadline = new AbortController();
      deadlines.push(deadline);
      return deadline.signal;
    });
    mock.method(timers, 'setTimeout', (ms: number, value: unknown, options: object) => {
      backoffsMs.push(ms);
      return sleep(sleepMs, value, options);
    });
    syncBuiltinESMExports();
  }

  /** Makes a request, lets its deadline pass once the condition holds, and resolves with what it then returns. */
  async function outcomeAtDeadline(condition: () => boolean): Promise<string> {
    const request = client.request({ op: 'get' }).then(outcome => (outcome.ok ? 'ok' : outcome.error.code));
    await eventually('the request waits', condition);
    deadlines[0]?.abort();
    return Promise.race([request, timers.setImmediate('still waiting')]);
  }

  afterEach(async () => {
    for (const deadline of deadlines) deadline.abort();
    mock.reset();
    syncBuiltinESMExports();
    client.close();
    await server.close();
  });

  it('all attempts of a request share one deadline', async () => {
    await start([BUSY]);
    expect(await outcomeAtDeadline(() => server.received.length === 2)).to.equal('TIMEOUT');
  });

  it('the deadline ends a request during its backoff', async () => {
    await start([BUSY], 60_000);
    expect(await outcomeAtDeadline(() => backoffsMs.length > 0)).to.equal('BUSY');
  });

  it('a connection is replaced after a missed deadline, but not at the deadline of a finished request', async () => {
    await start([undefined, OK, OK]);
    await outcomeAtDeadline(() => server.received.length === 1);
    await eventually('the client has closed the silent connection', () => server.sockets.size === 0);
    await client.get('a');
    const write = client.request({ op: 'set' });
    await Promise.resolve(); // the write is now sent
    deadlines[1]?.abort();
    expect(await write).to.include({ ok: true });
  });

  it(ourChoice('a retry waits for a random part of a backoff that doubles up to one second'), async () => {
    await start([...Array(8).fill(BUSY), OK]);
    mock.method(Math, 'random', () => 0.5);
    await client.get('a');
    expect(backoffsMs).to.deep.equal([10, 20, 40, 80, 160, 320, 500, 500]);
  });
});
