import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { get } from 'node:http';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { createServer as createTlsServer } from 'node:tls';
import { expect } from 'chai';
import type { Cluster } from '../../lab/cluster/cluster.ts';
import { checkLinearizable } from '../../sim/checks/linearizability.ts';
import type { Operation } from '../../sim/checks/register.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freePort } from '../../tools/shared/free-ports.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { TestCertificates } from '../shared/certificates.ts';
import { connectedLeader, eventually, healCluster, startCluster, waitUntilReady } from '../shared/cluster.ts';
import { full, long, sample } from '../shared/long.ts';
import { type ReceivedRequest, rejection, reply, startScriptedServer } from '../shared/scripted-server.ts';
import { skip } from '../shared/skip.ts';
import { buildProgram, LANGUAGES, PROGRAMS } from './clients/programs.ts';
import { RunningProgram } from './clients/running-program.ts';

/** The successful operations of each thread, both before and after the leader is killed. */
const OPERATIONS_PER_PHASE = 20;
const STATUS = { ok: true, rev: 1, cluster: 'c', origin: 'o', level: 4, leader: { id: 'n1' } };

long.describe('the single-file clients under faults', function () {
  this.timeout(240_000).slow(60_000);
  const directory = mkdtempSync(join(tmpdir(), 'raftline-client-faults-'));
  const cleanups: (() => unknown)[] = [];
  let certificates: TestCertificates;
  let foreignCertificates: TestCertificates;
  let cluster: Cluster;

  before(async () => {
    [certificates, foreignCertificates] = await Promise.all([
      TestCertificates.make(),
      TestCertificates.make(),
    ]);
    const flagsOf = (id: string) => {
      const { cert, key, ca } = certificates.files(id);
      return ['--tls-cert', cert, '--tls-key', key, '--tls-ca', ca, '--tls-optional'];
    };
    cluster = await startCluster({ nodes: 3, hasFailover: true, flagsOf });
    await waitUntilReady(cluster);
  });
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });
  after(async () => {
    await cluster.stop();
    certificates.remove();
    foreignCertificates.remove();
    rmSync(directory, { recursive: true, force: true });
  });

  async function request(message: object) {
    for (;;) {
      const answer = await LineClient.request(cluster.node(await connectedLeader(cluster)).address, message);
      if (!answer.error?.retry) return answer;
    }
  }

  function start(command: string[], env: object): RunningProgram {
    const run = new RunningProgram(command, { ADDRESSES: cluster.addresses.join(), ...env });
    cleanups.push(() => run.kill());
    return run;
  }

  /** A node that answers `status` and `session`, and leaves the rest to the test. */
  async function scriptedNode(handle: (request: ReceivedRequest, socket: Socket) => void) {
    const server = await startScriptedServer(
      (received, socket) => {
        if (received.op === 'status') reply(socket, received.id, STATUS);
        else if (received.op === 'session') reply(socket, received.id, { ok: true, session: 1 });
        else handle(received, socket);
      },
      { greets: false, hasSessions: true },
    );
    cleanups.push(() => server.close());
    return server;
  }

  /** Answers a `get` with its key as the value. `/slow` is answered only once another key has been requested. */
  async function nodeWithSlowKey() {
    let answerSlow: (() => void) | undefined;
    const { address } = await scriptedNode(({ id, key }, socket) => {
      const answer = () => reply(socket, id, { ok: true, value: key });
      if (key === '/slow' && answerSlow === undefined) answerSlow = answer;
      else {
        answerSlow?.();
        answerSlow = () => {};
        answer();
      }
    });
    return { address, waitForSlowRequest: () => eventually('/slow is requested', () => answerSlow) };
  }

  /** An address at which the test chooses what answers: a node, a server with a foreign certificate, or nothing. */
  async function switchableAddress(initial: 'node' | 'foreign' | 'nothing') {
    const { cert, key } = foreignCertificates.files('n1');
    const foreign = createTlsServer({ cert: readFileSync(cert), key: readFileSync(key) });
    const sockets: Socket[] = [];
    let target = initial;
    const server = createServer(socket => {
      sockets.push(socket.on('error', () => {}));
      if (target === 'nothing') socket.destroy();
      else if (target === 'foreign') foreign.emit('connection', socket);
      else {
        const node = connect(parseAddress(cluster.node('n1').address));
        sockets.push(node.on('error', () => socket.destroy()));
        socket.pipe(node).pipe(socket);
      }
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const switchTo = (next: typeof initial) => {
      target = next;
      for (const socket of sockets.splice(0)) socket.destroy();
    };
    cleanups.push(() => {
      switchTo('nothing');
      return once(server.close(), 'close');
    });
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    return { address, switchTo, connectionCount: () => sockets.length };
  }

  for (const language of LANGUAGES)
    describe(`the client for ${language}`, () => {
      let program: string[];
      const scenario = (name: string, env: object = {}) => start([...program, name], env);

      before(function () {
        program = buildProgram(this, language, 'faults', directory);
      });

      for (const transport of sample(['TLS', 'TCP'], 1))
        it(`a shared client for ${language} has a linearizable history over ${transport} when the leader is killed`, async () => {
          const prefix = `/${language}/${transport}/`;
          const run = scenario('history', {
            PREFIX: prefix,
            ...(transport === 'TLS' && { CA: certificates.path('ca.crt') }),
          });
          const history = () => run.said.map(([, operation]) => operation as Operation);
          const threadCount = language === 'Python' ? 7 : 6;
          const waitForProgress = (from: number) =>
            run.waitUntil('every thread makes progress', () => {
              const counts = new Map<string, number>();
              for (const { client, result } of history().slice(from))
                if (result.kind === 'ok' && !client.startsWith('handler'))
                  counts.set(client, (counts.get(client) ?? 0) + 1);
              return (
                [...counts.values()].filter(count => count >= OPERATIONS_PER_PHASE).length === threadCount
              );
            });
          cleanups.push(() => healCluster(cluster));
          await waitForProgress(0);
          await cluster.node(await connectedLeader(cluster)).kill();
          await waitForProgress(run.said.length);
          run.child.stdin.end();
          await run.finish();
          await healCluster(cluster);

          const additions = history().filter(({ key }) => key.endsWith('/count'));
          expectLinearizable(history().filter(operation => !additions.includes(operation)));
          expectCountedOnce(additions, Number((await request({ op: 'get', key: `${prefix}count` })).value));
          if (language === 'Python')
            expect(
              history().map(({ result }) => result.kind),
              'the outcomes, with those of interrupted calls',
            ).to.include('unknown');
        });

      it(`the client for ${language} takes only the reply with the id of its request, and hides its own ids`, async () => {
        const { address } = await scriptedNode(({ id, key }, socket) => {
          reply(socket, 999, { ok: true, value: 'of another request' });
          socket.write('{"watch":1,"rev":1,"progress":true}\n');
          reply(socket, id, { ok: true, value: key });
        });
        expect(await scenario('reply', { ADDRESSES: address }).finish()).to.deep.equal([
          ['reply', { ok: true, value: '/a' }],
          ['reply', { id: 'mine', ok: true, value: '/b' }],
        ]);
      });

      it(`in an outage, the threads of a client for ${language} time out together, and not one after another`, async () => {
        const sockets = new Set<Socket>();
        const { address } = await scriptedNode((_, socket) => sockets.add(socket));
        const said = await scenario('threads', { ADDRESSES: address, THREADS: '8', TIMEOUT: '1' }).finish();
        expect(said).to.deep.equal(Array(8).fill(['got', { code: 'TIMEOUT', definite: true }]));
        expect(sockets.size, 'the calls that got a turn').to.be.below(5);
      });

      it(`a thread of a client for ${language} waits longer than its timeout while the others are answered`, async () => {
        const { address } = await scriptedNode(({ id }, socket) => setTimeout(() => reply(socket, id), 150));
        const said = await scenario('threads', { ADDRESSES: address, THREADS: '32', TIMEOUT: '3' }).finish();
        expect(said).to.deep.equal(Array(32).fill(['got', 'v']));
      });

      for (const [code, definite] of [
        ['DENIED', false],
        ['CONFLICT', true],
      ] as const)
        it(`the client for ${language} reports ${code} after a lost reply as ${definite ? 'definite' : 'indefinite'}`, async () => {
          let attempts = 0;
          const { address } = await scriptedNode(({ id }, socket) => {
            if (++attempts === 1) socket.destroy();
            else reply(socket, id, rejection(code, true, false));
          });
          const said = await scenario('write', { ADDRESSES: address }).finish();
          expect(said).to.deep.equal([['wrote', { code, definite }]]);
        });

      it(`the client for ${language} sends no password to a node that requires TLS`, async () => {
        const refusal = JSON.stringify({ id: null, ...rejection('TLS_REQUIRED', true, false) });
        const { address, received } = await scriptedNode((_, socket) => socket.end(`${refusal}\n`));
        const said = await scenario('write', { ADDRESSES: address, DB_USER: 'app' }).finish();
        expect(said).to.deep.equal([['wrote', { code: 'TLS_REQUIRED', definite: true }]]);
        expect(received.map(({ op }) => op)).to.deep.equal(['ping']);
      });

      it(`the client for ${language} needs one round trip for its login and the status, and then reads`, async () => {
        let loginId = 0;
        const server = await startScriptedServer(
          ({ id, op }, socket) => {
            // The login gets no reply until the status has arrived.
            if (op === 'auth') loginId = id;
            else if (op !== 'status') reply(socket, id, { ok: true, value: 'v' });
            else for (const each of [loginId, id]) reply(socket, each, STATUS);
          },
          { greets: false },
        );
        cleanups.push(() => server.close());
        const env = { ADDRESSES: server.address, DB_USER: 'app', THREADS: '1', TIMEOUT: '10' };
        expect(await scenario('threads', env).finish()).to.deep.equal([['got', 'v']]);
        // With TLS, its handshake takes the place of the ping.
        expect(server.received.map(({ op }) => op)).to.deep.equal(['ping', 'auth', 'status', 'get']);
      });

      it(`the client for ${language} logs in again when its login has ended, and repeats a write with its seq`, async () => {
        const writes: unknown[] = [];
        const { address } = await scriptedNode(({ id, op, session, seq }, socket) => {
          if (op === 'ping' || op === 'auth') return reply(socket, id);
          writes.push({ session, seq });
          if (writes.length === 1) socket.destroy();
          else if (writes.length === 2) reply(socket, id, rejection('UNAUTHENTICATED', true, false));
          else reply(socket, id, rejection('CONFLICT', true, false));
        });
        const said = await scenario('write', { ADDRESSES: address, DB_USER: 'app' }).finish();
        expect(said).to.deep.equal([['wrote', { code: 'CONFLICT', definite: true }]]);
        expect(writes).to.deep.equal(Array(3).fill({ session: 1, seq: 1 }));
      });

      it(`the client for ${language} gives up if two nodes accept its login and refuse its request`, async () => {
        const refusals = [0, 0];
        const startNode = (index: number) =>
          scriptedNode(({ id, op }, socket) => {
            if (op === 'ping' || op === 'auth') return reply(socket, id);
            refusals[index] = Number(refusals[index]) + 1;
            reply(socket, id, rejection('UNAUTHENTICATED', true, false));
          });
        const ADDRESSES = [(await startNode(0)).address, (await startNode(1)).address].join();
        const said = await scenario('write', { ADDRESSES, DB_USER: 'app' }).finish();
        expect(said).to.deep.equal([['wrote', { code: 'UNAUTHENTICATED', definite: true }]]);
        expect(refusals, 'the refusals of each node').to.have.members([2, 1]);
      });

      it(`a watch of the client for ${language} reports no partial list after a page has timed out`, async () => {
        let firstPages = 0;
        const { address } = await scriptedNode(({ id, op, after }, socket) => {
          const page = (value: string, next: string | null) =>
            reply(socket, id, { ok: true, rev: 1, entries: [{ key: value, value }], next });
          if (op === 'watch') {
            reply(socket, id, { ok: true, rev: 1, watch: 1 });
            socket.write('{"watch":1,"rev":1,"progress":true}\n');
          } else if (after === undefined) {
            firstPages++;
            page('a', 'a');
          } else if (firstPages > 1) page('b', null);
        });
        const run = scenario('watch', { ADDRESSES: address, PREFIX: '/', TIMEOUT: '0.5' });
        await run.waitUntil('the watch has both pages', () => run.said.length === 2);
        expect(run.said.map(([, value]) => value)).to.have.members(['a', 'b']);
      });

      it(`a new watch of the client for ${language} fails if every address has a foreign certificate`, async () => {
        const said = await scenario('watch', {
          PREFIX: '/',
          CA: foreignCertificates.path('ca.crt'),
        }).finish();
        expect(said.join()).to.match(/^failed,UNAUTHENTICATED,.*no address has a certificate that this CA/);
      });

      it(`a watch of the client for ${language} warns of a foreign certificate and retries, if it has started or an address is down`, async () => {
        const key = `/${language}/certificates`;
        await request({ op: 'set', key, value: '1' });
        const [wrong, changing] = [await switchableAddress('foreign'), await switchableAddress('nothing')];
        const ADDRESSES = `${wrong.address},${changing.address}`;
        const run = scenario('watch', { ADDRESSES, PREFIX: key, CA: certificates.path('ca.crt') });
        const waitForTries = () => run.waitUntil('it has tried again', () => changing.connectionCount() >= 3);
        await waitForTries();
        changing.switchTo('node');
        await run.waitUntil('the watch has started', () => run.said.length === 1);
        changing.switchTo('foreign');
        await waitForTries();
        await request({ op: 'set', key, value: '2' });
        changing.switchTo('node');
        await run.waitUntil(
          'the watch has resumed',
          () => run.said.length === 2 && /accepts/.test(run.errors),
        );
        expect(run.said.join(' ')).to.equal('value,1 value,2');
        expect(run.errors.match(/\w+ the certificate of [\d.:]+/g)).to.deep.equal([
          `rejects the certificate of ${wrong.address}`,
          `rejects the certificate of ${changing.address}`,
          `accepts the certificate of ${changing.address}`,
        ]);
      });

      it(`a watch of the client for ${language} warns if it reaches no node within its timeout`, async () => {
        const { address } = await switchableAddress('nothing');
        const run = scenario('watch', { ADDRESSES: address, PREFIX: '/', TIMEOUT: '0.2' });
        await run.waitUntil('it warns', () => /has not reached any node yet.*TIMEOUT/.test(run.errors));
      });

      if (language === 'Go') {
        full.it(
          'a watch of the client for Go can start while another goroutine fails over, without a data race',
          async () => {
            const { address } = await switchableAddress('nothing');
            const said = await scenario('race', { ADDRESSES: address, TIMEOUT: '0.5' }).finish();
            expect(said).to.deep.equal([['wrote', { code: 'TIMEOUT', definite: true }]]);
          },
        );

        for (const [phase, env] of [
          ['a reply', () => ({})],
          ['a TLS handshake', () => ({ CA: certificates.path('ca.crt') })],
        ] as const)
          it(`a watch of the client for Go ends with its context while it waits for ${phase}`, async () => {
            const server = await startScriptedServer(null);
            cleanups.push(() => server.close());
            const run = scenario('watch', { ADDRESSES: server.address, TIMEOUT: '3600', ...env() });
            await run.waitUntil('it has connected', () => server.sockets.size > 0);
            run.child.stdin.end();
            expect(await run.finish()).to.deep.equal([['cancelled']]);
          });
        return;
      }

      for (const error of ['Interruption', 'TimeoutError'])
        it(`${error} from a signal handler ends a request in Python, and the next one gets its own reply`, async () => {
          const node = await nodeWithSlowKey();
          const run = scenario('interrupted', { ADDRESSES: node.address, HANDLER: error });
          await node.waitForSlowRequest();
          run.child.kill('SIGUSR1');
          expect((await run.finish()).join(' ')).to.equal(`/slow,${error} /next,/next`);
        });

      it('a signal handler in Python can make a request during another one', async () => {
        const node = await nodeWithSlowKey();
        const run = scenario('interrupted', { ADDRESSES: node.address, HANDLER: 'request' });
        await node.waitForSlowRequest();
        run.child.kill('SIGUSR1');
        expect((await run.finish()).join(' ')).to.equal('handler,/handler /slow,/slow /next,/next');
      });

      it('a Python process that is forked during the request of another thread does not wait for it', async () => {
        const node = await nodeWithSlowKey();
        const run = scenario('forked_in_request', { ADDRESSES: node.address });
        await node.waitForSlowRequest();
        run.child.stdin.end();
        expect((await run.finish()).map(String)).to.have.members(['child,/child', 'parent,/slow']);
      });

      it('a watch in Python goes on in both processes after a fork', async () => {
        const said = await scenario('forked_watch', { PREFIX: '/forked/' }).finish();
        expect(said.join(' ')).to.equal('child,2 parent,2');
      });

      for (const worker of sample(['sync', 'gevent'], 1))
        it(`the ${worker} workers of gunicorn --preload get their own replies over TLS, and lose no write`, async function () {
          if (spawnSync('gunicorn', ['--version']).status !== 0) skip(this, 'needs gunicorn');
          const address = `127.0.0.1:${await freePort()}`;
          const flags = ['--preload', '--worker-class', worker, '--workers', '4', '--chdir', PROGRAMS];
          const CA = join(directory, 'deleted-ca.crt');
          copyFileSync(certificates.path('ca.crt'), CA);
          const run = start(['gunicorn', ...flags, '--bind', address, 'preloaded:app'], { CA });
          await eventually(
            'four workers run',
            () => run.isClosed || run.errors.match(/Booting worker/g)?.length === 4,
          );
          if (/requires gevent/.test(run.errors)) skip(this, 'needs gevent');
          expect(run.isClosed, run.errors).to.equal(false);
          const keys = Array.from({ length: 100 }, (_, index) => `/shop/${index}`);
          const visit = (key: string) =>
            new Promise((resolve, reject) => {
              get(`http://${address}${key}`, { agent: false }, body => resolve(text(body))).on(
                'error',
                reject,
              );
            });
          expect(await Promise.all(keys.map(visit)), run.errors).to.deep.equal(keys);
          expect(await request({ op: 'get', key: '/shop/visits' })).to.include({ value: '100' });
        });
    });
});

/** An interrupted write that nobody has read may as well never have happened. Omitting it keeps the search small. */
function expectLinearizable(history: readonly Operation[]): void {
  const observed = new Set(history.map(({ result }) => result.kind === 'ok' && result.value));
  const verdict = checkLinearizable(
    history.filter(
      ({ action, result }) =>
        result.kind !== 'unknown' || (action.op === 'set' && observed.has(action.value)),
    ),
  );
  expect(verdict.ok, verdict.ok ? '' : verdict.explanation).to.equal(true);
}

function expectCountedOnce(additions: readonly Operation[], total: number): void {
  const sums = additions.flatMap(({ result }) => (result.kind === 'ok' ? [result.value] : []));
  const unknownCount = additions.filter(({ result }) => result.kind === 'unknown').length;
  expect(new Set(sums).size, 'the distinct sums').to.equal(sums.length);
  expect(total, 'the counter').to.be.within(sums.length, sums.length + unknownCount);
}
