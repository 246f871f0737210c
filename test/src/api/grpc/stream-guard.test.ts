import { connect as connectHttp2 } from 'node:http2';
import { Readable } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { status } from '@grpc/grpc-js';
import { expect } from 'chai';
import { deliverMessagesSingly } from '../../../../src/api/grpc/stream-guard.ts';
import type { RunningNode } from '../../../../src/node/options.ts';
import { withSeed } from '../../../../tools/shared/random.ts';
import { slow } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { framed, openCall, replySize, stringFields } from '../../../shared/small-heap-node.ts';
import { ANY_PORT } from '../../../shared/test-cluster.ts';

describe('the messages of a native gRPC call', () => {
  it('none is delivered while its reader pauses after the one before, wherever the chunks are split', () =>
    withSeed(async random => {
      const messages = Array.from({ length: 200 }, (_, n) =>
        framed(Buffer.alloc(random.pick([0, 0, 1, 7, 300, 70_000]), n)),
      );
      const bytes = Buffer.concat(messages);
      const stream = new Readable({ read: () => {} });
      const received: Buffer[] = [];
      let [receivedBytes, expectedBytes] = [0, 0];
      stream.on('data', (chunk: Buffer) => {
        received.push(chunk);
        receivedBytes += chunk.length;
        if (receivedBytes >= expectedBytes) stream.pause();
      });
      deliverMessagesSingly(stream.pause());
      for (let start = 0, end = 0; start < bytes.length; start = end) {
        end = start + random.pick([1, 2, 5, 100, 16_384]);
        stream.push(bytes.subarray(start, end));
      }
      stream.push(null);

      for (const { length } of messages) {
        expectedBytes += length;
        stream.resume();
        await nextIteration();
        expect(receivedBytes).to.equal(expectedBytes);
      }
      expect(Buffer.concat(received).equals(bytes)).to.equal(true);
    }));

  it('a cancelled call, which no longer pauses, discards thousands of them', async () => {
    const stream = Readable.from([Buffer.alloc(65_000)], { objectMode: false });
    let count = 0;
    deliverMessagesSingly(stream.on('data', () => (count += 1)));
    await new Promise(resolve => stream.once('end', resolve));
    expect(count).to.equal(13_000);
  });
});

describe('native gRPC streams that take memory before they are admitted', () => {
  let node: RunningNode;

  beforeEach(async () => {
    node = await startNode(0, { grpcListen: ANY_PORT });
  });
  afterEach(() => node.close());

  slow.it(
    'a request in very many frames disconnects its client only while the heap is exhausted',
    async () => {
      async function sendBytewise(): Promise<number> {
        const session = connectHttp2(`http://${node.grpcAddress}`).on('error', () => {});
        const call = openCall(session, '/raftline.v1.Kv/Get');
        const size = replySize(call);
        for (const byte of framed(stringFields('k'.repeat(600))))
          await new Promise(sent => call.write(Buffer.of(byte), sent));
        call.end();
        return size.finally(() => session.destroy());
      }
      expect(await sendBytewise()).to.be.at.least(0);
      fakeRoom(() => false);
      expect(await sendBytewise().finally(resetRoom)).to.equal(-1);
    },
  );

  slow.it(
    'a burst of calls to an unknown method disconnects its client only while the heap is exhausted',
    async () => {
      async function statusesOfBurst(): Promise<Set<unknown>> {
        const session = connectHttp2(`http://${node.grpcAddress}`).on('error', () => {});
        const calls = Array.from({ length: 100 }, async () => {
          const call = openCall(session, '/unknown.Service/Call').end().resume();
          let code: unknown;
          call.once('response', headers => (code = headers['grpc-status']));
          await new Promise(closed => call.once('close', closed));
          return code;
        });
        return new Set(await Promise.all(calls).finally(() => session.destroy()));
      }
      expect(await statusesOfBurst()).to.eql(new Set([String(status.UNIMPLEMENTED)]));
      fakeRoom(() => false);
      expect(await statusesOfBurst().finally(resetRoom)).to.include(undefined);
    },
  );
});
