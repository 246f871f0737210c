import type { Socket } from 'node:net';
import { expect } from 'chai';
import { type Client, type ClientError, connect, type WatchUpdate } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import {
  failureOf,
  type ReceivedRequest,
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../../shared/scripted-server.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { closeAfterEach } from '../closing.ts';

describe(
  'watches in the client',
  simulated(() => {
    const closeLater = closeAfterEach();
    const newClient = (...args: Parameters<typeof connect>): Client => closeLater(connect(...args));
    const server = async (
      handler: (request: ReceivedRequest, socket: Socket, requestNumber: number) => void,
    ): Promise<ScriptedServer> => closeLater(await startScriptedServer(handler));

    const event = (key: string, mod: number) => ({ type: 'set', key, value: `of ${mod}`, mod, version: 1 });
    /** A push of one event. */
    const push = (socket: Socket, rev: number, key = '/a/k') =>
      socket.write(`${JSON.stringify({ watch: 1, rev, events: [event(key, rev)] })}\n`);
    const acceptWatch = (socket: Socket, { id }: ReceivedRequest, rev: number) =>
      reply(socket, id, { ok: true, rev, watch: 1 });

    /** The next updates of an iterator. */
    async function take(updates: AsyncIterator<WatchUpdate>, count: number): Promise<WatchUpdate[]> {
      const received: WatchUpdate[] = [];
      for (let n = 0; n < count; n += 1) received.push((await updates.next()).value);
      return received;
    }
    const revs = (updates: readonly WatchUpdate[]) => updates.map(({ rev }) => rev);

    it('a watch starts at the given revision, or else at the current one', async () => {
      const node = await server((request, socket) => {
        acceptWatch(socket, request, 41);
        push(socket, request.from === undefined ? 42 : Number(request.from));
      });
      const client = newClient(node.address);
      expect(revs(await take(client.watch('/a/'), 1))).to.deep.equal([42]);
      expect(revs(await take(client.watch({ key: '/a/k' }, { from: 7, prev: true }), 1))).to.deep.equal([7]);
      const requests = node.received.map(({ op, key, prefix, from, prev }) => ({
        op,
        key,
        prefix,
        from,
        prev,
      }));
      expect(requests[0]).to.include({ op: 'watch', prefix: '/a/', from: undefined });
      expect(requests[1]).to.include({ op: 'watch', key: '/a/k', from: 7, prev: true });
    });

    it('a watch ends without an error when its client is closed, and a new one is rejected', async () => {
      const node = await server((request, socket) => {
        acceptWatch(socket, request, 10);
        push(socket, 11);
      });
      const client = newClient(node.address);
      const received: number[] = [];
      for await (const { rev } of client.watch('/a/')) {
        received.push(rev);
        void client.close();
      }
      expect(received).to.deep.equal([11]);
      expect(await failureOf<ClientError>(client.watch('/a/').next())).to.include({ code: 'SHUTTING_DOWN' });
    });

    it('a watch resumes after its last revision when its connection is lost', async () => {
      const node = await server((request, socket, requestNumber) => {
        acceptWatch(socket, request, 10);
        if (requestNumber === 1) {
          push(socket, 11);
          push(socket, 13);
          socket.end();
        } else {
          push(socket, 13);
          push(socket, 14);
        }
      });
      expect(revs(await take(newClient(node.address).watch('/a/'), 3))).to.deep.equal([11, 13, 14]);
      expect(node.received.map(({ from }) => from)).to.deep.equal([undefined, 14]);
    });

    it('a watch resumes after the revision of its last progress notification, or from its start revision', async () => {
      const node = await server((request, socket, requestNumber) => {
        acceptWatch(socket, request, 10 * requestNumber);
        if (requestNumber === 2) socket.write('{"watch":1,"rev":500,"progress":true}\n');
        if (requestNumber < 3) socket.end();
        else push(socket, 501);
      });
      expect(revs(await take(newClient(node.address).watch('/a/'), 1))).to.deep.equal([501]);
      expect(node.received.map(({ from }) => from)).to.deep.equal([undefined, 11, 501]);
    });

    it('a watch resumes on another node when its current node goes down', async () => {
      const other = await server((request, socket) => {
        acceptWatch(socket, request, 20);
        push(socket, 12);
      });
      const first: ScriptedServer = await server((request, socket) => {
        acceptWatch(socket, request, 10);
        push(socket, 11);
        void first.close();
      });
      const updates = newClient([first.address, other.address], { shuffle: false }).watch('/a/');
      expect(revs(await take(updates, 2))).to.deep.equal([11, 12]);
      expect(other.received[0]).to.include({ from: 12 });
    });

    it('a watch backs off after each failed attempt to resume', async () => {
      const attempts: number[] = [];
      const node = await server((request, socket) => {
        if (request.op !== 'watch') return;
        attempts.push(now());
        if (attempts.length > 1) socket.destroy();
        else {
          acceptWatch(socket, request, 10);
          // A watch that has lasted for more than a second is resumed at once, but only the first time.
          void advance(1_100).then(() => socket.destroy());
        }
      });
      const client = newClient(node.address, { failFast: true });
      const updates = take(client.watch('/a/'), 1);
      await eventually('the watch has retried many times', () => attempts.length >= 14);
      expect((attempts[13] ?? 0) - (attempts[1] ?? 0)).to.be.greaterThan(500);
      await client.close();
      await updates;
    });

    it('a watch that was cancelled as too slow resumes at the revision that the node reports', async () => {
      const node = await server((request, socket, requestNumber) => {
        acceptWatch(socket, request, 10);
        if (requestNumber === 2) push(socket, 12);
        else {
          push(socket, 11);
          const closed = { code: 'SLOW_CONSUMER', message: 'slow', resume: 12 };
          socket.write(`${JSON.stringify({ watch: 1, closed })}\n`);
        }
      });
      expect(revs(await take(newClient(node.address).watch('/a/'), 2))).to.deep.equal([11, 12]);
      expect(node.received[1]).to.include({ from: 12 });
    });

    for (const code of ['SHUTTING_DOWN', 'SLOW_CONSUMER', 'A_CODE_OF_TOMORROW']) {
      it(`a watch resumes when the node closes it with ${code}`, async () => {
        const node = await server((request, socket, requestNumber) => {
          acceptWatch(socket, request, 10);
          push(socket, 10 + requestNumber);
          if (requestNumber === 1)
            socket.write(`${JSON.stringify({ watch: 1, closed: { code, message: 'so it is' } })}\n`);
        });
        expect(revs(await take(newClient(node.address).watch('/a/'), 2))).to.deep.equal([11, 12]);
        expect(node.received[1]).to.include({ from: 12 });
      });
    }

    it('at the watch quota, an interrupted watch waits to resume, but a new watch is rejected', async () => {
      const quotaRejection = rejection('LIMIT_REACHED', true, false, { resource: 'watches' });
      const node = await server((request, socket, requestNumber) => {
        if (requestNumber === 2 || requestNumber === 3 || request.prefix === '/new/')
          reply(socket, request.id, quotaRejection);
        else {
          acceptWatch(socket, request, 10);
          push(socket, 10 + requestNumber);
          if (requestNumber === 1) socket.end();
        }
      });
      const client = newClient(node.address);
      expect(revs(await take(client.watch('/a/'), 2))).to.deep.equal([11, 14]);
      expect(await failureOf<ClientError>(client.watch('/new/').next())).to.include({
        code: 'LIMIT_REACHED',
      });
    });

    const ENTRY = { key: '/a/k', value: 'now', create: 3, mod: 60, version: 4 };

    for (const delivery of ['as a rejection', 'as a push'] as const) {
      it(`a watch whose revision was compacted resets to the current keys, reported ${delivery}`, async () => {
        let hasReportedCompaction = false;
        const node = await server((request, socket) => {
          const error = { code: 'COMPACTED', message: 'gone', definite: true, retry: false, compacted: 50 };
          if (request.op === 'list') {
            reply(socket, request.id, { ok: true, rev: 60, entries: [ENTRY], next: null });
          } else if (hasReportedCompaction) {
            acceptWatch(socket, request, 60);
            push(socket, 61);
          } else {
            hasReportedCompaction = true;
            if (delivery === 'as a rejection') reply(socket, request.id, { ok: false, error });
            else {
              acceptWatch(socket, request, 40);
              const { definite, retry, ...closed } = error;
              socket.write(`${JSON.stringify({ watch: 1, closed })}\n`);
            }
          }
        });
        const [reset, after] = await take(newClient(node.address).watch('/a/', { from: 5 }), 2);
        expect(reset).to.deep.equal({ type: 'reset', rev: 60, entries: [ENTRY] });
        expect(after).to.include({ type: 'events', rev: 61 });
        expect(node.received.at(-1)).to.include({ op: 'watch', from: 61 });
      });
    }

    it('the options initial and from cannot be combined', async () => {
      const conflicting = newClient('127.0.0.1:1').watch('/a/', { initial: true, from: 1 });
      expect(await failureOf(conflicting.next())).to.include({ code: 'BAD_REQUEST' });
    });

    it('a watch with initial: true begins with the current keys', async () => {
      const node = await server((request, socket) => {
        if (request.op === 'get') reply(socket, request.id, { ok: true, rev: 60, ...ENTRY });
        else {
          acceptWatch(socket, request, 60);
          push(socket, 61);
        }
      });
      const updates = await take(newClient(node.address).watch({ key: '/a/k' }, { initial: true }), 2);
      expect(updates[0]).to.deep.equal({ type: 'reset', rev: 60, entries: [ENTRY] });
      expect(updates[1]).to.include({ type: 'events', rev: 61 });
    });

    it('a watch skips events that are older than the entries in its initial list', async () => {
      const node = await server((request, socket) => {
        const { op, id, after } = request;
        if (op === 'list' && after === undefined) {
          reply(socket, id, { ok: true, rev: 60, entries: [ENTRY], next: '/a/k' });
        } else if (op === 'list') {
          reply(socket, id, { ok: true, rev: 65, entries: [{ ...ENTRY, key: '/a/z', mod: 64 }], next: null });
        } else {
          acceptWatch(socket, request, 65);
          for (const [rev, key] of [
            [61, '/a/z'],
            [62, '/a/k'],
            [64, '/a/z'],
            [66, '/a/z'],
          ] as const)
            push(socket, rev, key);
        }
      });
      const updates = await take(newClient(node.address).watch('/a/', { initial: true }), 3);
      expect(revs(updates)).to.deep.equal([60, 62, 66]);
      expect(node.received.at(-1)).to.include({ from: 61 });
    });

    it('a watch retries on FUTURE_REV, and resets if the cluster never reaches its revision', async () => {
      const node = await server((request, socket, requestNumber) => {
        if (request.op === 'list') {
          reply(socket, request.id, { ok: true, rev: 2, entries: [], next: null });
        } else if (requestNumber === 1) {
          acceptWatch(socket, request, 10);
          push(socket, 11);
          socket.end();
        } else if (Number(request.from) > 3) {
          reply(socket, request.id, rejection('FUTURE_REV', true, false));
        } else {
          acceptWatch(socket, request, 2);
          push(socket, 3);
        }
      });
      const updates = await take(newClient(node.address, { timeout: 300 }).watch('/a/'), 3);
      expect(revs(updates)).to.deep.equal([11, 2, 3]);
      expect(updates[1]).to.include({ type: 'reset' });
    });

    it('a watch throws non-retryable errors to the caller', async () => {
      const rejectingServer = await server((request, socket) =>
        reply(socket, request.id, rejection('WRONG_STAGE', true, false)),
      );
      const error = await failureOf<ClientError>(take(newClient(rejectingServer.address).watch('/a/'), 1));
      expect(error).to.include({ code: 'WRONG_STAGE' });
      const futureRevServer = await server((request, socket) =>
        reply(socket, request.id, rejection('FUTURE_REV', true, false)),
      );
      const client = newClient(futureRevServer.address, { timeout: 200 });
      const futureRevError = await failureOf<ClientError>(take(client.watch('/a/', { from: 9 }), 1));
      expect(futureRevError).to.include({ code: 'FUTURE_REV' });
      const silentServer = await server(() => {});
      const silentClient = newClient(silentServer.address, { timeout: 100, failFast: true });
      expect(await failureOf<ClientError>(take(silentClient.watch('/a/'), 1))).to.include({
        code: 'TIMEOUT',
      });
      const laterRejectingServer = await server((request, socket, requestNumber) => {
        if (requestNumber === 1) {
          acceptWatch(socket, request, 10);
          push(socket, 11);
          socket.end();
        } else reply(socket, request.id, rejection('BAD_REQUEST', true, false));
      });
      const updates = newClient(laterRejectingServer.address).watch('/a/');
      await take(updates, 1);
      expect(await failureOf<ClientError>(take(updates, 1))).to.include({ code: 'BAD_REQUEST' });
    });

    it('a watch ends when it is aborted, when its loop ends, and when its client is closed', async () => {
      const node = await server((request, socket) => {
        if (request.op !== 'watch') return;
        acceptWatch(socket, request, 10);
        push(socket, 11);
      });
      const client = newClient(node.address);
      const abort = new AbortController();
      const updates = client.watch('/a/', { signal: abort.signal });
      await take(updates, 1);
      const next = failureOf<ClientError>(take(updates, 1));
      abort.abort('enough');
      expect(await next).to.include({ name: 'AbortError', cause: 'enough', definite: true });
      await node.waitForRequests(2);
      expect(node.received[1]).to.include({ op: 'unwatch', watch: 1 });
      for await (const update of client.watch('/a/')) {
        expect(update.rev).to.equal(11);
        break;
      }
      await node.waitForRequests(4);
      expect(node.received[3]).to.include({ op: 'unwatch' });
      const last = client.watch('/a/');
      await take(last, 1);
      const lastUpdate = last.next();
      await client.close();
      expect(await lastUpdate).to.deep.equal({ value: undefined, done: true });
    });

    long.it(
      'a watch with a slow consumer is cancelled and resumed without losing events or blocking other requests',
      async () => {
        const EVENT_COUNT = 200;
        const value = 'x'.repeat(100_000);
        let maxEventsPerWatch = 0;
        const node = await server((request, socket) => {
          if (request.op === 'watch') {
            acceptWatch(socket, request, 0);
            let rev = Number(request.from ?? 1);
            const first = rev;
            for (; rev <= EVENT_COUNT; rev += 1) {
              const events = [{ type: 'set', key: '/a/k', value, mod: rev, version: rev }];
              socket.write(`${JSON.stringify({ watch: 1, rev, events })}\n`);
            }
            maxEventsPerWatch = Math.max(maxEventsPerWatch, rev - first);
          } else if (request.op === 'get') reply(socket, request.id);
        });
        const client = newClient(node.address);
        const updates = client.watch('/a/');
        expect(revs(await take(updates, 1))).to.deep.equal([1]);
        expect((await client.get('/k')).ok, 'while unread events are pending').to.equal(true);
        const others = await take(updates, EVENT_COUNT - 1);
        expect(revs(others)).to.deep.equal(Array.from({ length: EVENT_COUNT - 1 }, (_, n) => n + 2));
        const watches = node.received.filter(({ op }) => op === 'watch');
        expect(watches.length, 'it was given up and taken up again').to.be.within(2, 20);
        expect(maxEventsPerWatch).to.equal(EVENT_COUNT);
      },
    );
  }),
);
