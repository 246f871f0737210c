import type { Socket } from 'node:net';
import { expect } from 'chai';
import type { ClientError } from '../../../client/client.ts';
import { parseAddresses } from '../../../client/connection/addresses.ts';
import { Call } from '../../../client/connection/call.ts';
import { Exchange } from '../../../client/connection/exchange.ts';
import { LineLink } from '../../../client/connection/line-link.ts';
import type { Push, Stream } from '../../../client/connection/link.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import type { Success } from '../../../src/wire/reply.ts';
import { eventually } from '../../shared/cluster.ts';
import {
  type ReceivedRequest,
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { closeAfterEach } from '../closing.ts';

/** What a stream has emitted. */
interface RecordedStream {
  readonly stream: Stream;
  readonly replies: Success[];
  readonly pushes: Push[];
  readonly ends: ClientError[];
}

describe(
  'server-push streams in the client',
  simulated(() => {
    const closeLater = closeAfterEach();

    const server = async (
      handler: (request: ReceivedRequest, socket: Socket, requestNumber: number) => void,
    ): Promise<ScriptedServer> => closeLater(await startScriptedServer(handler));
    const newExchange = (addresses: string | string[]): Exchange =>
      closeLater(
        new Exchange(parseAddresses(addresses), {
          platform: currentPlatform(),
          dial: (address, owner) => new LineLink(currentPlatform(), address, owner),
          failFast: false,
          session: undefined,
        }),
      );
    const push = (socket: Socket, body: object) => socket.write(`${JSON.stringify(body)}\n`);

    function follow(exchange: Exchange): RecordedStream {
      const emitted = { replies: [] as Success[], pushes: [] as Push[], ends: [] as ClientError[] };
      const stream = exchange.open('watch', { prefix: '/a/' }, 5_000, {
        onOpen: reply => emitted.replies.push(reply),
        onPush: push => emitted.pushes.push(push),
        onEnd: error => emitted.ends.push(error),
      });
      return { stream, ...emitted };
    }

    const HELLO = { ok: true, rev: 1, leader: { id: 'n1', address: '127.0.0.1:1' } };

    it('every stream ends with its connection', async () => {
      const node = await server(({ id }, socket, requestNumber) => {
        reply(socket, id, { ok: true, rev: 1, watch: requestNumber });
        if (requestNumber === 3) socket.end();
      });
      const exchange = newExchange(node.address);
      const streams = [follow(exchange), follow(exchange), follow(exchange)];
      await advance(100);
      expect(streams.map(({ ends }) => ends.map(({ retry }) => retry))).to.deep.equal([
        [true],
        [true],
        [true],
      ]);
    });

    it('a stream gets its reply first, and then only its own pushes', async () => {
      const node = await server((request, socket, requestNumber) => {
        const lines = [
          { id: request.id, ok: true, rev: 4, watch: requestNumber },
          { watch: requestNumber, rev: 5, events: [] },
          { watch: 99, rev: 5, events: [] },
          { watch: requestNumber, rev: 6, progress: true },
        ];
        socket.write(lines.map(line => `${JSON.stringify(line)}\n`).join(''));
      });
      const exchange = newExchange(node.address);
      const watches = [follow(exchange), follow(exchange)];
      await eventually('all pushes have arrived', () => watches.every(({ pushes }) => pushes.length === 2));
      for (const [index, { replies, pushes, ends }] of watches.entries()) {
        expect(replies[0]).to.include({ watch: index + 1, rev: 4 });
        expect(pushes.map(({ watch, rev }) => [watch, rev])).to.deep.equal([
          [index + 1, 5],
          [index + 1, 6],
        ]);
        expect(ends).to.deep.equal([]);
      }
    });

    it('a stream that the node closes ends exactly once, with the node’s reason', async () => {
      const node = await server((request, socket) => {
        reply(socket, request.id, { ok: true, rev: 4, watch: 1 });
        push(socket, { watch: 1, closed: { code: 'SLOW_CONSUMER', message: 'too slow', resume: 5 } });
        push(socket, { watch: 1, rev: 6, events: [] });
      });
      const { ends, pushes } = follow(newExchange(node.address));
      await eventually('the stream has ended', () => ends.length > 0);
      expect(ends).to.have.length(1);
      expect(ends[0]?.failure).to.include({ code: 'SLOW_CONSUMER', resume: 5 });
      expect(pushes).to.deep.equal([]);
    });

    it('a rejected stream ends with the error', async () => {
      const node = await server((request, socket) =>
        reply(socket, request.id, rejection('COMPACTED', true, false, { compacted: 9 })),
      );
      const { ends, replies } = follow(newExchange(node.address));
      await eventually('the stream has ended', () => ends.length > 0);
      expect(ends[0]?.failure).to.include({ code: 'COMPACTED', compacted: 9 });
      expect(replies).to.deep.equal([]);
    });

    it('a stream ends with its connection or with its client', async () => {
      const sockets: Socket[] = [];
      const node = await server((request, socket) => {
        sockets.push(socket);
        reply(socket, request.id, { ok: true, rev: 4, watch: 1 });
      });
      const exchange = newExchange(node.address);
      const interrupted = follow(exchange);
      await eventually('the stream is open', () => interrupted.replies.length === 1);
      sockets[0]?.destroy();
      await eventually('the stream has ended', () => interrupted.ends.length === 1);
      expect(interrupted.ends[0]).to.include({ code: 'LEADER_LOST', retry: true });
      const abandoned = follow(exchange);
      await eventually('the stream is open', () => abandoned.replies.length === 1);
      await exchange.close();
      expect(abandoned.ends[0]).to.include({ code: 'SHUTTING_DOWN', retry: false });
      const lateWatch = follow(exchange);
      expect(lateWatch.ends[0]).to.include({ code: 'SHUTTING_DOWN' });
    });

    it('closing a stream ends its watch at the node, even if the reply is still pending', async () => {
      const heldReplies: (() => void)[] = [];
      const node = await server((request, socket) => {
        if (request.op === 'watch') {
          const watch = node.received.length;
          const sendReply = () => reply(socket, request.id, { ok: true, rev: 4, watch });
          if (watch === 1) sendReply();
          else heldReplies.push(sendReply);
        }
      });
      const exchange = newExchange(node.address);
      const first = follow(exchange);
      await eventually('the stream is open', () => first.replies.length === 1);
      first.stream.close();
      await node.waitForRequests(2);
      expect(node.received[1]).to.include({ op: 'unwatch', watch: 1 });
      const second = follow(exchange);
      await node.waitForRequests(3);
      second.stream.close();
      for (const sendReply of heldReplies) sendReply();
      await node.waitForRequests(4);
      expect(node.received[3]).to.include({ op: 'unwatch', watch: 3 });
      expect([first.ends, second.ends, second.replies]).to.deep.equal([[], [], []]);
    });

    it('a stream disconnects from a node that says it is behind', async () => {
      const laggingServer = await server((request, socket) => {
        if (request.op === 'ping') reply(socket, request.id, { ok: true, rev: 4, behind: true });
        else reply(socket, request.id, { ok: true, rev: 4, watch: 1 });
      });
      const other = await server((request, socket) => reply(socket, request.id, { ...HELLO, watch: 1 }));
      const exchange = newExchange([laggingServer.address, other.address]);
      const { ends } = follow(exchange);
      await eventually('the stream has ended', () => ends.length > 0);
      expect(ends[0]).to.include({ code: 'LEADER_LOST', retry: true });
      expect(exchange.address).to.equal(other.address);
      await eventually('the connection is closed', () => laggingServer.sockets.size === 0);
    });

    it('a stream disconnects from a node that does not respond', async () => {
      const hangingServer = await server((request, socket) => {
        if (request.op === 'watch') reply(socket, request.id, { ok: true, rev: 4, watch: 1 });
      });
      const other = await server((request, socket) => reply(socket, request.id, HELLO));
      const exchange = newExchange([hangingServer.address, other.address]);
      const { ends } = follow(exchange);
      await eventually('the stream has ended', () => ends.length > 0);
      expect(ends[0]).to.include({ code: 'LEADER_LOST', retry: true });
      expect(exchange.address).to.equal(other.address);
    });

    it('an open stream does not delay other requests', async () => {
      const node = await server((request, socket) => {
        if (request.op === 'watch') reply(socket, request.id, { ok: true, rev: 4, watch: 1 });
        else reply(socket, request.id);
      });
      const exchange = newExchange(node.address);
      const { ends } = follow(exchange);
      const response = await new Promise(resolve =>
        exchange.submit(
          new Call(
            currentPlatform().clock,
            { op: 'get', fields: { key: '/k' }, timeout: 1_000 },
            resolve,
            resolve,
          ),
          undefined,
        ),
      );
      expect(response).to.include({ ok: true });
      expect(ends).to.deep.equal([]);
    });
  }),
);
