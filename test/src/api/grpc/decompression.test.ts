import { setImmediate as nextIteration } from 'node:timers/promises';
import { deflateSync, gzipSync } from 'node:zlib';
import { Client, compressionAlgorithms, credentials, status } from '@grpc/grpc-js';
import { expect } from 'chai';
import { Decompressor } from '../../../../src/api/grpc/decompression.ts';
import { MAX_MESSAGE_BYTES } from '../../../../src/api/grpc/peer-stream.ts';
import { slow } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';
import { framed, stringFields } from '../../../shared/small-heap-node.ts';
import { ANY_PORT } from '../../../shared/test-cluster.ts';

describe('compressed requests on the native gRPC port', () => {
  let turns: (() => void)[];
  let decompressor: Decompressor;

  beforeEach(() => {
    turns = [];
    decompressor = new Decompressor({ soon: (turn: () => void) => turns.push(turn) } as never);
  });

  function decompress(bytes: Buffer, encoding = 'gzip', isCancelled = false): Promise<Buffer> {
    const call = {
      decompressMessage: (_: Buffer, __: string): Promise<Buffer> => Promise.reject(),
      checkCancelled: () => isCancelled,
    };
    decompressor.takeOver(call as never);
    return call.decompressMessage(framed(bytes), encoding);
  }

  /** How many of these messages are decompressed in each turn of the event loop. */
  async function countsPerTurn(count: number, size: number): Promise<number[]> {
    const bytes = gzipSync(Buffer.alloc(size));
    let doneCount = 0;
    for (let index = 0; index < count; index += 1) void decompress(bytes).then(() => (doneCount += 1));
    const counts: number[] = [];
    do {
      turns.shift()?.();
      await nextIteration();
      counts.push(doneCount);
      doneCount = 0;
    } while (turns.length > 0);
    return counts;
  }

  slow.it('one turn of the event loop decompresses about 8 MiB', async () => {
    expect(await countsPerTurn(7, 3_000_000)).to.eql([3, 3, 1]);
  });

  it('small messages do not wait for a turn each', async () => {
    expect(await countsPerTurn(600, 20)).to.eql([512, 88]);
  });

  slow.it('a message that fails gets the status of grpc-js, and the next one is served', async () => {
    const outcomes = [
      decompress(Buffer.from('not gzip')),
      decompress(gzipSync(Buffer.alloc(MAX_MESSAGE_BYTES + 1))),
      decompress(gzipSync('cancelled'), 'gzip', true),
      decompress(deflateSync('valid'), 'deflate'),
    ].map(message => message.then(String, ({ code }) => code));
    for (const _ of outcomes) await nextIteration().then(() => turns.shift()?.());
    expect(await Promise.all(outcomes)).to.eql([
      status.INTERNAL,
      status.RESOURCE_EXHAUSTED,
      status.INTERNAL,
      'valid',
    ]);
  });

  slow.it('a node serves a client that compresses its requests', async () => {
    const node = await startNode(0, { grpcListen: ANY_PORT });
    const client = new Client(node.grpcAddress ?? '', credentials.createInsecure(), {
      'grpc.default_compression_algorithm': compressionAlgorithms.gzip,
    });
    const same = (bytes: Buffer) => bytes;
    const call = (method: string, ...fields: string[]) =>
      new Promise(resolve =>
        client.makeUnaryRequest(
          `/raftline.v1.Kv/${method}`,
          same,
          same,
          stringFields(...fields),
          (error, reply) => resolve(String(error ?? reply)),
        ),
      );
    try {
      await call('Set', 'k', 'a compressed value');
      expect(await call('Get', 'k')).to.include('a compressed value');
    } finally {
      client.close();
      await node.close();
    }
  });
});
