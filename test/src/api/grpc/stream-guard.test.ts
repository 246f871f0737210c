import { Readable } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect } from 'chai';
import { deliverMessagesSingly } from '../../../../src/api/grpc/stream-guard.ts';
import { withSeed } from '../../../../tools/shared/random.ts';
import { framed } from '../../../shared/small-heap-node.ts';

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
