import type { Socket } from 'node:net';
import { status } from '@grpc/grpc-js';
import { expect } from 'chai';
import { streamBackup } from '../../../../client/tooling/cluster/backup.ts';
import { parseAddress } from '../../../../src/wire/address.ts';
import { long } from '../../../shared/long.ts';
import { collect, rejection, reply, startScriptedServer } from '../../../shared/scripted-server.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { closeAfterEach } from '../../closing.ts';
import { ScriptedGrpc } from '../../connection/scripted-grpc.ts';
import { outcomeOf } from '../../outcome.ts';

long.describe(
  'streaming a backup',
  simulated(() => {
    const closeLater = closeAfterEach();
    const grpc = new ScriptedGrpc();
    const login = { user: 'ann', password: () => 'secret' };
    const DONE = { ok: true, rev: 1, applied: 2, hash: 'h' };
    const lines = (...messages: object[]) => messages.map(message => `${JSON.stringify(message)}\n`).join('');

    function read(address: string, timeout = 60_000, options: Parameters<typeof streamBackup>[2] = {}) {
      const backup = streamBackup(parseAddress(address), timeout, options);
      const chunks: string[] = [];
      const outcome = outcomeOf(
        (async () => {
          for (let next = await backup.next(); ; next = await backup.next()) {
            if (next.done) return next.value;
            chunks.push(next.value);
          }
        })(),
      );
      return { chunks, outcome };
    }

    async function readFrom(
      onBackup: (socket: Socket) => void,
      timeout?: number,
      options?: { login: typeof login },
    ) {
      const node = closeLater(
        await startScriptedServer(({ op, id }, socket, requestNumber) => {
          if (op === 'backup') onBackup(socket);
          else if (op === 'ping' && requestNumber === 1) reply(socket, id);
        }),
      );
      const reader = read(node.address, timeout, options);
      await advance(100);
      return { ...reader, node, ops: () => node.received.map(({ op }) => op) };
    }

    it('a backup logs in, yields only the chunks, returns the last reply, and disconnects', async () => {
      const text = lines({ ok: true }, { chunk: 'a' }, { id: 'alive', ok: true }, {}, { chunk: 'b' }, DONE);
      const { chunks, outcome, node } = await readFrom(socket => socket.write(text), 9_000, { login });
      expect(node.received).to.deep.equal([
        { id: 'alive', op: 'ping' },
        { op: 'auth', user: 'ann', password: 'secret' },
        { op: 'backup', timeout: 9_000 },
      ]);
      expect([chunks, outcome.value, node.sockets.size]).to.deep.equal([['a', 'b'], DONE, 0]);
    });

    it('a rejected login is reported only if the backup fails for lack of it', async () => {
      for (const [code, reported] of [
        ['UNAUTHENTICATED', 'BUSY'],
        ['DENIED', 'DENIED'],
      ] as const) {
        const text = lines(rejection('BUSY', true, true), rejection(code, true, false));
        expect((await readFrom(socket => socket.write(text), 9_000, { login })).outcome.error?.code).to.equal(
          reported,
        );
      }
    });

    for (const [cause, act, code, message] of [
      [
        'closes the connection at once',
        (socket: Socket) => socket.end(),
        'NODE_UNREACHABLE',
        'cannot be reached (it closed the connection)',
      ],
      [
        'resets the connection',
        (socket: Socket) => socket.resetAndDestroy(),
        'NODE_UNREACHABLE',
        'ECONNRESET',
      ],
      [
        'speaks another protocol',
        (socket: Socket) => socket.end('SSH-2.0'),
        'NODE_UNREACHABLE',
        'does not speak this protocol',
      ],
      [
        'sends a broken line',
        (socket: Socket) => socket.write('{"chu\n'),
        'NODE_UNREACHABLE',
        'does not speak this protocol',
      ],
      [
        'stops in the middle of a line',
        (socket: Socket) => socket.end('{"chu'),
        'LEADER_LOST',
        'interrupted the backup',
      ],
    ] as const)
      it(`a backup fails with ${code} if the server ${cause}`, async () => {
        const { error } = (await readFrom(act)).outcome;
        expect(error).to.include({ code, definite: true });
        expect(error?.message).to.include(message);
      });

    it('a silent node is pinged from the second check, and given up at the sixth since its last data', async () => {
      const { outcome, node, ops } = await readFrom(() => {});
      await advance(3_000);
      expect(ops()).to.deep.equal(['backup']);
      await advance(2_000);
      expect(ops()).to.deep.equal(['backup', 'ping']);
      for (const socket of node.sockets) socket.write(lines({ chunk: 'a' }));
      await advance(10_500);
      expect([outcome.state, ops().length]).to.deep.equal(['pending', 6]);
      await advance(1_000);
      expect(outcome.error?.message).to.include('backup stream timed out');
    });

    it('a backup ends when nothing arrives within its timeout', async () => {
      const { outcome } = await readFrom(() => {}, 500);
      await advance(500);
      expect(outcome.error?.message).to.include('backup stream timed out');
    });

    it('a caller that reads slowly does not make the node look silent', async () => {
      const text = lines(...Array.from({ length: 100 }, () => ({ chunk: 'x'.repeat(10_000) })), DONE);
      const node = closeLater(await startScriptedServer((_request, socket) => socket.write(text)));
      const backup = streamBackup(parseAddress(node.address), 60_000);
      await backup.next();
      await advance(20_000);
      expect([(await collect(backup)).length, node.received.length]).to.deep.equal([99, 1]);
    });

    async function readOverGrpc(timeout = 9_000) {
      const reader = read('127.0.0.1:1', timeout, { isGrpc: true });
      await grpc.waitForCalls(grpc.calls.length + 2);
      return reader;
    }

    it('over gRPC, a backup has a deadline, yields the chunks, returns the last reply, and closes its channel', async () => {
      const earliest = Date.now() + 10_000;
      const { chunks, outcome } = await readOverGrpc();
      expect(grpc.last.deadline).to.be.within(earliest, Date.now() + 10_000);
      await grpc.last.reply({ chunk: 'a' });
      await grpc.last.reply({});
      await grpc.last.reply({ applied: 2, hash: 'h' });
      expect(outcome.value).to.include({ ok: true, applied: 2, hash: 'h' });
      expect([chunks, grpc.last.isCancelled, grpc.closedChannels]).to.deep.equal([['a'], true, 1]);
    });

    it('over gRPC, a backup distinguishes a rejection, an unreachable node and an interruption', async () => {
      const invalid = read('127.0.0.1:1', -1, { isGrpc: true });
      await grpc.waitForCalls(1);
      const denied = await readOverGrpc();
      await grpc.last.refuse('DENIED');
      const unreachable = await readOverGrpc();
      await grpc.last.fail(status.UNAVAILABLE, 'ECONNREFUSED');
      const interrupted = await readOverGrpc();
      await grpc.last.reply({ chunk: 'a' });
      await grpc.last.fail(status.UNAVAILABLE, 'ECONNRESET');
      expect([invalid, denied, unreachable].map(({ outcome }) => outcome.error?.code)).to.deep.equal([
        'BAD_REQUEST',
        'DENIED',
        'NODE_UNREACHABLE',
      ]);
      expect(interrupted.outcome.error).to.include({ code: 'LEADER_LOST', definite: true });
      expect(interrupted.outcome.error?.message).to.include('reset the connection');
    });
  }),
);
