import { once } from 'node:events';
import type { Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { advance, now, simulated, simulation } from '../../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../../shared/test-cluster.ts';
import { dial } from './http-client.ts';

const CLOSE = 'Connection: close\r\n';
/** The node checks its timeouts at this interval. */
const SWEEP_MS = 50;

const get = (path: string, headers = ''): string =>
  `GET ${path} HTTP/1.1\r\nHost: localhost\r\n${headers}\r\n`;
const post = (path: string, body: string, headers = ''): string =>
  `POST ${path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n${headers}\r\n${body}`;
const statusesOf = (replies: string): number[] =>
  Array.from(replies.matchAll(/HTTP\/1\.1 (\d+)/g), ([, code]) => Number(code));

describe(
  'HTTP/1.1 connections',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1, http: ANY_PORT, etcd: ANY_PORT });
    const watches = async (): Promise<number> => (await cluster.status('n1')).watches;

    /** For each port: its address, and a request whose response waits for a change. */
    const PORTS = {
      HTTP: [() => cluster.httpAddress('n1'), () => get(`/keys/never?wait=${rev}`)],
      etcd: [() => cluster.etcdAddress('n1'), () => post('/v3/watch', '{"create_request":{"key":"YQ=="}}')],
    } as const;
    let rev = 0;

    beforeEach(async () => {
      rev = Number((await cluster.set('n1', '/start', '')).rev);
    });

    for (const [port, [address, waitingRequest]] of Object.entries(PORTS)) {
      const send = (input: string): Socket => {
        const socket = dial(address()).on('error', () => {});
        socket.write(input);
        return socket;
      };

      slow.it(
        `${port} port: requests behind an unfinished response are neither parsed nor read`,
        async () => {
          const socket = send(waitingRequest().repeat(10_000)).resume();
          await advance(1_000);
          expect(await watches()).to.equal(1);
          const accepted = simulation()
            .network.socketsOf('n1')
            .find(({ remotePort }) => remotePort === socket.localPort);
          expect(accepted?.bytesRead).to.be.at.most(3 * 65_536);
          socket.resetAndDestroy();
          await cluster.node('n1').restart();
          await cluster.leader();
        },
      );

      slow.it(
        `${port} port: every pipelined request gets its response in order, also after a half-close`,
        async () => {
          const requests = get('/livez') + get('/nothing') + get('/livez', 'Expect: more\r\n');
          const replies = await text(send(requests.repeat(150)).end());
          expect(statusesOf(replies)).to.deep.equal(Array(150).fill([200, 404, 417]).flat());
        },
      );

      it(`${port} port: a malformed request is rejected after the responses before it`, async () => {
        expect(statusesOf(await text(send(`${get('/livez').repeat(2)}?\r\n`)))).to.deep.equal([
          200, 200, 400,
        ]);
      });

      it(`${port} port: a client that disconnects ends its call, even with requests behind it`, async () => {
        for (const [count, delayMs] of [
          [1, 10],
          [5, 1_000 + SWEEP_MS],
        ] as const) {
          const socket = send(waitingRequest().repeat(count)).resume();
          await advance(20);
          expect(await watches()).to.equal(1);
          socket.destroy();
          await advance(delayMs);
          expect(await watches()).to.equal(0);
        }
      });

      slow.it(`${port} port: a request that trickles in gets status 408 after 30 seconds`, async () => {
        const socket = send('GET /livez HTTP/1.1\r\n');
        const startedAt = now();
        const timer = simulation().main.clock.every(4_000, () => socket.write('A: b\r\n'));
        const replies = await text(socket);
        timer.stop();
        expect(statusesOf(replies)).to.deep.equal([408]);
        expect(now() - startedAt).to.be.within(30_000, 30_010 + SWEEP_MS);
      });

      slow.it(
        `${port} port: an idle connection is closed after 6 seconds, and one that awaits a response is not`,
        async () => {
          const waiting = send(waitingRequest()).resume();
          const startedAt = now();
          await once(send(get('/livez')).resume(), 'close');
          expect(now() - startedAt).to.be.within(6_000, 6_010 + SWEEP_MS);
          await advance(30_000);
          expect(waiting.destroyed).to.equal(false);
          waiting.destroy();
        },
      );
    }

    slow.it('pipelined writes take effect in order, whatever lines their bodies have', async () => {
      const put = (value: string, headers = '') =>
        post('/v3/kv/put', `{"key":"${btoa('/p')}",${'\n'.repeat(600)}"value":"${btoa(value)}"}`, headers);
      const socket = dial(cluster.etcdAddress('n1'));
      socket.write(put('1') + put('2') + put('3', CLOSE));
      expect(statusesOf(await text(socket))).to.deep.equal([200, 200, 200]);
      expect(await cluster.request('n1', { op: 'get', key: '/p' })).to.include({ value: '3', version: 3 });
    });
  }),
);
