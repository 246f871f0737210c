import { expect } from 'chai';
import { Admission, COSTS } from '../../../server/memory/admission.ts';
import { CallFlow } from '../../../server/memory/call-flow.ts';
import { PART_BYTES } from '../../../server/memory/decoded-parts.ts';
import type { ClientConnection } from '../../../server/net/client-connection.ts';
import type { Request } from '../../../src/wire/ops.ts';
import { withSeed } from '../../../tools/shared/random.ts';
import { fakeRoom, resetRoom } from '../../shared/room.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestHost } from '../net/test-host.ts';

const MIB = 1_048_576;
const ACCOUNTS = ['connections', 'calls', 'requests', 'replies', 'anonymous'] as const;

const closedOf = (...connections: ClientConnection[]): boolean[] =>
  connections.map(({ socket }) => socket.destroyed);

const txnWith = (parts: number): Request => ({ op: 'txn', if: Array(parts), then: [] });
const renewalWith = (parts: number): Request => ({ op: 'renew', leases: Array(4 * parts) });

describe(
  'flow control',
  simulated(() => {
    it('a client makes progress by reading 64 KiB or everything, and is stalled if it reads nothing for three seconds', () => {
      const host = new TestHost();
      const flows = [65_536, 500_000, 1_000, 0].map(bytes => ({ flow: host.connect().flow, bytes }));
      for (const { flow } of flows) flow.addUnread(500_000);
      const stalledAfter = (milliseconds: number): boolean[] => {
        host.flowControl.sweep(milliseconds);
        for (const { flow, bytes } of flows) for (const change of [-bytes, bytes]) flow.addUnread(change);
        return flows.map(({ flow }) => flow.isStalled);
      };
      expect(stalledAfter(3_000)).to.deep.equal([false, false, false, false]);
      expect(stalledAfter(1)).to.deep.equal([false, false, false, true]);
      expect(flows.map(({ flow }) => flow.msWithoutProgress)).to.deep.equal([0, 0, 3_001, 3_001]);
    });

    it('long pipelines are paused while pending lines have no room to grow, and short ones are not', () => {
      const host = new TestHost({ calls: 10 * MIB });
      const flows = [16, 17, 6_000].map(count => {
        const { flow } = host.connect();
        flow.setPendingLines(count);
        return flow;
      });
      expect(flows.map(flow => flow.mayPipeline())).to.deep.equal([true, false, false]);
    });

    it('time in which the node itself does not run stalls nobody', async () => {
      const { flow } = new TestHost().connect();
      flow.addUnread(MIB);
      await advance(60_000);
      expect(flow.isStalled).to.equal(false);
    });

    it('a call can be stalled while its connection is read', () => {
      const host = new TestHost();
      const { flow } = host.connect();
      const [stuck, other] = [new CallFlow(flow, 0), new CallFlow(flow, 0)];
      stuck.addUnread(MIB);
      host.flowControl.sweep(4_000);
      for (const bytes of [MIB, -MIB]) other.addUnread(bytes);
      expect([stuck.isStalled, other.isStalled, flow.isStalled]).to.deep.equal([true, false, false]);
    });

    it('when unread replies exceed their account, the client without progress for the longest time goes first', () => {
      const host = new TestHost({ replies: 1_000_000 });
      const [reader, trickler] = [host.connect(), host.connect()];
      for (const { flow } of [reader, trickler]) flow.addUnread(450_000);
      reader.flow.addUnread(-100_000);
      trickler.flow.addUnread(-100);
      reader.flow.addUnread(300_000);
      expect([closedOf(reader, trickler), host.bytesOf('replies')]).to.deep.equal([[false, true], 650_000]);
    });

    it('shared replies are dropped before any client is disconnected for their account', () => {
      const host = new TestHost({ replies: 1_000_000 });
      const { replies } = host.flowControl.accounts;
      replies.charge(600_000);
      replies.dropCache = () => replies.release(600_000);
      const reader = host.connect();
      reader.flow.addUnread(900_000);
      expect([closedOf(reader), replies.bytes]).to.deep.equal([[false], 900_000]);
    });

    it('a stalled client loses its reservations only when another is waiting for them', async () => {
      const host = new TestHost({ replies: 32 * MIB });
      const [stalled, watcher, waiting] = [host.connect(), host.connect(), host.connect()];
      stalled.flow.reserveReply(20 * MIB, false, () => stalled.flow.addUnread(20 * MIB));
      watcher.flow.addUnread(MIB);
      host.flowControl.sweep(60_000);
      expect(closedOf(stalled)).to.deep.equal([false]);
      const started = new Promise(resolve => waiting.flow.reserveReply(20 * MIB, false, resolve));
      host.flowControl.sweep(50);
      await started;
      expect(closedOf(stalled, watcher)).to.deep.equal([true, false]);
    });

    describe('while pending requests have many parts', () => {
      const LIMIT_PARTS = MIB / 2 / PART_BYTES;

      /** Opens a call whose request has this many parts. */
      function send(
        host: TestHost,
        parts: number,
        connection = host.connect(),
        bytes = 1_000,
        isRenewal = false,
      ) {
        const call = Object.assign(new Admission(connection.flow, COSTS.grpc), { isDecoded: false });
        call.receive(bytes);
        const decode = () => {
          call.isDecoded = true;
          call.beforeServing(isRenewal ? renewalWith(parts) : txnWith(parts))?.(() => {});
        };
        const wait = call.beforeDecoding({ lists: isRenewal ? 'leases' : 'operations', isCompressed: false });
        if (wait === undefined) decode();
        else wait(decode);
        return call;
      }
      const decodedOf = (calls: readonly { isDecoded: boolean }[]) => calls.map(({ isDecoded }) => isDecoded);

      it('further requests are decoded in their order as earlier ones end, unless they are cancelled', async () => {
        const host = new TestHost({ requests: MIB });
        const calls = [LIMIT_PARTS - 1, 1, 1, LIMIT_PARTS, 1].map(parts => send(host, parts));
        expect(decodedOf(calls)).to.eql([true, true, false, false, false]);
        calls[2]?.close();
        calls[0]?.release();
        await advance(1);
        expect(decodedOf(calls)).to.eql([true, true, false, true, false]);
        calls[3]?.close();
        await advance(1);
        expect(decodedOf(calls)).to.eql([true, true, false, true, true]);
      });

      it('a connection that holds an eighth of the limit makes only its own requests wait', async () => {
        const host = new TestHost({ requests: MIB });
        const slow = host.connect();
        const calls = [send(host, LIMIT_PARTS / 8, slow), send(host, 1, slow), send(host, 1)];
        calls[2]?.close();
        await advance(1);
        expect(decodedOf([...calls, send(host, 1)])).to.eql([true, false, true, true]);
        calls[0]?.close();
        await advance(1);
        expect(decodedOf(calls)).to.eql([true, true, true]);
      });

      it('a renewal waits only for other renewals, and a transaction never for them', async () => {
        const host = new TestHost({ requests: MIB });
        const heavy = host.connect();
        const transaction = send(host, LIMIT_PARTS, heavy);
        const renewals = [LIMIT_PARTS, LIMIT_PARTS].map(parts => send(host, parts, heavy, 1_000, true));
        expect(decodedOf(renewals)).to.eql([true, false]);
        renewals[0]?.close();
        await advance(1);
        expect(decodedOf(renewals)).to.eql([true, true]);
        transaction.close();
        expect(send(host, 1, heavy).isDecoded).to.equal(true);
      });

      it('the only renewal of a connection waits only if the heap is short', () => {
        const host = new TestHost({ requests: MIB });
        const renew = () => send(host, LIMIT_PARTS, host.connect(), 1_000, true);
        const withRoom = [renew(), renew()];
        fakeRoom(() => false);
        try {
          expect(decodedOf([...withRoom, renew()])).to.eql([true, true, false]);
        } finally {
          resetRoom();
        }
      });

      it('a small request waits only if its own connection has many parts', () => {
        const host = new TestHost({ requests: MIB });
        const heavy = host.connect();
        send(host, LIMIT_PARTS, heavy);
        const calls = [heavy, host.connect()].map(connection => send(host, 1, connection, 100));
        expect(decodedOf(calls)).to.eql([false, true]);
        const compressed = { lists: 'operations', isCompressed: true } as const;
        const wait = new Admission(host.connect().flow, COSTS.grpc).beforeDecoding(compressed);
        expect(wait, 'if it is compressed').to.be.a('function');
      });

      it('unapplied entries leave room for only one request at a time', async () => {
        const host = new TestHost({ requests: MIB, log: MIB });
        host.flowControl.accounts.log.set(MIB);
        const calls = [1, 1, 1].map(parts => send(host, parts));
        calls[0]?.close();
        await advance(1);
        expect(decodedOf(calls)).to.eql([true, true, false]);
      });

      /** A client whose second request waits for it to read the first reply. */
      function connectSlowReader(host: TestHost) {
        const reader = host.connect();
        for (const _ of [1, 2]) reader.flow.reserveReply(4 * MIB, true, () => reader.flow.addUnread(MIB));
        host.service.estimateReply = () => MIB;
        send(host, LIMIT_PARTS, reader);
        host.service.estimateReply = () => 0;
        return reader;
      }

      it('the requests of a slow reader hold up nobody while the heap has room', () => {
        const host = new TestHost({ requests: MIB });
        const reader = connectSlowReader(host);
        const calls = [send(host, 1), send(host, 1, reader)];
        host.flowControl.sweep(60_000);
        expect([...closedOf(reader), ...decodedOf(calls)]).to.eql([false, true, true]);
      });

      it('as the heap fills, connections that hold parts wait before the others', () => {
        const host = new TestHost({ requests: MIB });
        connectSlowReader(host);
        const holder = host.connect();
        send(host, 1, holder);
        fakeRoom(bytes => bytes < MIB / 4);
        try {
          expect(decodedOf([send(host, 1, holder), send(host, 1)])).to.eql([false, true]);
        } finally {
          resetRoom();
        }
      });

      it('on a short heap they hold up everyone, and the reader is disconnected if it stalls', async () => {
        const host = new TestHost({ requests: MIB });
        const reader = connectSlowReader(host);
        fakeRoom(() => false);
        try {
          const call = send(host, 1);
          expect(call.isDecoded).to.equal(false);
          host.flowControl.sweep(60_000);
          await advance(1);
          expect([...closedOf(reader), call.isDecoded]).to.eql([true, true]);
        } finally {
          resetRoom();
        }
      });
    });

    it('one iteration of the event loop decompresses about 8 MiB, or 512 small messages', async () => {
      const host = new TestHost();
      const { flow } = host.connect();
      async function countsPerTurn(count: number, bytes: number): Promise<number[]> {
        let doneCount = 0;
        const decompress = () => {
          doneCount += 1;
          host.flowControl.decompression.spend(bytes);
        };
        for (let index = 0; index < count; index += 1) {
          const wait = new Admission(flow, COSTS.grpc).beforeDecoding({
            lists: undefined,
            isCompressed: true,
          });
          if (wait === undefined) decompress();
          else wait(decompress);
        }
        const counts: number[] = [];
        while (doneCount > 0) {
          counts.push(doneCount);
          doneCount = 0;
          await new Promise<void>(resolve => host.clock.soon(resolve));
        }
        return counts;
      }
      expect(await countsPerTurn(7, 3_000_000)).to.eql([3, 3, 1]);
      expect(await countsPerTurn(600, 20)).to.eql([512, 88]);
    });

    it('connections with many calls wait before the others, and one without a call never waits', () => {
      const host = new TestHost({ calls: 8 * MIB });
      const [heavy, light, idle] = [host.connect().flow, host.connect().flow, host.connect().flow];
      const waitingAfter = (bytes: number): boolean[] => {
        heavy.calls.add(bytes);
        return [heavy, light, idle].map(({ lacksCallMemory }) => lacksCallMemory);
      };
      light.calls.add(1);
      expect(waitingAfter(7 * MIB - 2)).to.deep.equal([false, false, false]);
      expect(waitingAfter(1)).to.deep.equal([true, false, false]);
      expect(waitingAfter(MIB)).to.deep.equal([true, true, false]);
    });

    it('anonymous clients are evicted by memory and age, and never take the memory of users', async () => {
      const host = new TestHost({ anonymous: MIB, requests: 100 });
      host.service.isAccessControlOn = true;
      const [oldAndSmall, oldAndLarge, user] = [host.connect(), host.connect(), host.connect()];
      user.logIn();
      oldAndLarge.flow.requests.reserve(300_000);
      await advance(100);
      const newcomers = [host.connect(), host.connect()];
      for (const { flow } of newcomers) expect(flow.requests.reserve(400_000)).to.equal(true);
      expect(closedOf(oldAndSmall, oldAndLarge, ...newcomers)).to.deep.equal([false, true, false, false]);
      expect([user.flow.requests.reserve(100), user.flow.requests.reserve(1)]).to.deep.equal([true, false]);
    });

    it('a connection’s memory changes account when access control is switched on, and when it logs in', () => {
      const host = new TestHost();
      const connection = host.connect();
      connection.flow.requests.reserve(100);
      host.service.isAccessControlOn = true;
      connection.onAccessChange();
      expect([host.bytesOf('requests'), host.bytesOf('anonymous')]).to.deep.equal([0, connection.flow.bytes]);
      connection.logIn();
      expect([host.bytesOf('requests'), host.bytesOf('anonymous')]).to.deep.equal([100, 0]);
    });

    it('every account is empty once all clients have closed, even if their calls end later', () =>
      withSeed(async random => {
        const host = new TestHost({ anonymous: 8 * MIB, replies: 8 * MIB, requests: 8 * MIB });
        const connections = Array.from({ length: 30 }, () => host.connect());
        const open = ({ flow }: ClientConnection) => {
          const call = new CallFlow(flow, 100);
          return { call, admission: call.admit(COSTS.grpc) };
        };
        const calls = connections.map(open);
        host.service.estimateReply = () => random.pick([0, random.below(MIB)]);
        const act = (): unknown => {
          const [connection, { call, admission }, bytes] = [
            random.pick(connections),
            random.pick(calls),
            random.below(MIB),
          ];
          return random.pick<() => unknown>([
            () => calls.push(open(connection)),
            () => admission.receive(bytes),
            () => admission.beforeServing(txnWith(random.below(10_000)))?.(() => {}),
            () => admission.release(),
            () => call.addUnread(bytes),
            () => call.close(),
            () => connection.flow.reserveReply(bytes, true, () => {}),
            () => connection.flow.setBufferedBytes(bytes),
            () => random.chance(0.1) && connection.logIn(),
            () => Object.assign(host.service, { isAccessControlOn: random.chance(0.5) }),
            () => connection.onAccessChange(),
          ])();
        };
        for (let step = 0; step < 500; step += 1) act();
        for (const { socket } of connections) socket.destroy();
        await advance(1);
        for (let step = 0; step < 100; step += 1) act();
        const { readers, anonymous, reservations, parts } = host.flowControl;
        expect([parts.running.bytes, parts.stalled.bytes]).to.deep.equal([0, 0]);
        expect(ACCOUNTS.map(account => host.bytesOf(account))).to.deep.equal([0, 0, 0, 0, 0]);
        expect([readers.size, anonymous.size, reservations.isAvailable(8 * MIB)]).to.deep.equal([0, 0, true]);
      }));
  }),
);
