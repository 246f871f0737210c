import { expect } from 'chai';
import { HeaderDecoder } from '../../../server/net/hpack.ts';
import type { Random } from '../../../tools/shared/random.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import {
  bodyOf,
  type Call,
  errorsOf,
  type Field,
  FLAG,
  FrameClient,
  frame,
  fuzz,
  hpackInteger,
  hpackString,
  INITIAL_WINDOW_SIZE,
  literals,
  mutate,
  POST,
  randomBytes,
  SCALE,
  setting,
  split,
  TYPE,
  uint32,
  windowUpdate,
} from './http2-frames.ts';

function echo({ stream, chunks }: Call): void {
  for (const chunk of chunks) stream.write(chunk);
  stream.end(0);
}

/** A frame with random padding, or with none. */
function padded(random: Random, type: number, flags: number, id: number, payload: Buffer): Buffer {
  if (random.chance(0.5)) return frame(type, flags, id, payload);
  const size = random.below(20);
  return frame(
    type,
    flags | FLAG.PADDED,
    id,
    Buffer.concat([Buffer.from([size]), payload, Buffer.alloc(size)]),
  );
}

function headerFrames(random: Random, id: number, fields: readonly Field[], flags: number): Buffer[] {
  const block = literals(fields);
  const cuts = [0, ...Array.from({ length: random.below(3) }, () => random.below(block.length))].sort(
    (a, b) => a - b,
  );
  return cuts.map((start, index) => {
    const fragment = block.subarray(start, cuts[index + 1]);
    const end = index === cuts.length - 1 ? FLAG.END_HEADERS : 0;
    if (index > 0) return frame(TYPE.CONTINUATION, end, id, fragment);
    if (random.chance(0.5)) return padded(random, TYPE.HEADERS, flags | end, id, fragment);
    const withPriority = Buffer.concat([uint32(0), randomBytes(random, 1), fragment]);
    return padded(random, TYPE.HEADERS, flags | end | FLAG.PRIORITY, id, withPriority);
  });
}

/** Valid, interleaved requests, and frames that must not affect them. Body `n` belongs to stream `2n + 1`. */
function conversation(random: Random): { readonly frames: Buffer[]; readonly bodies: Buffer[] } {
  const bodies = Array.from({ length: 1 + random.below(4) }, () => randomBytes(random, random.below(200)));
  const frames = [setting(INITIAL_WINDOW_SIZE, random.below(100))];
  const pending = bodies.map((body, index) => {
    const id = 2 * index + 1;
    const length: Field[] = random.chance(0.5) ? [['content-length', String(body.length)]] : [];
    frames.push(...headerFrames(random, id, [...POST, ...length], 0));
    const end = random.chance(0.5)
      ? [padded(random, TYPE.DATA, FLAG.END_STREAM, id, Buffer.alloc(0))]
      : headerFrames(random, id, [['sum', '1']], FLAG.END_STREAM);
    return [...split(random, body, 100).map(chunk => [padded(random, TYPE.DATA, 0, id, chunk)]), end];
  });
  while (pending.some(({ length }) => length > 0)) {
    frames.push(...(random.pick(pending).shift() ?? []));
    const id = 2 * random.below(bodies.length) + 1;
    const extras = [
      () => windowUpdate(random.pick([0, id]), 1 + random.below(50)),
      () => setting(INITIAL_WINDOW_SIZE, random.below(100)),
      () => frame(TYPE.PRIORITY, 0, id, Buffer.alloc(5)),
      () => frame(TYPE.PING, FLAG.ACK, 0, randomBytes(random, 8)),
      () => frame(10 + random.below(246), random.below(256), id, randomBytes(random, random.below(10))),
    ];
    if (random.chance(0.5)) frames.push(random.pick(extras)());
  }
  return { frames: [...frames, setting(INITIAL_WINDOW_SIZE, 65_535)], bodies };
}

function randomFrame(random: Random): Buffer {
  const size = random.pick([0, 4, 5, 6, 8, random.below(20)]);
  const payload = random.chance(0.3) ? Buffer.alloc(size) : randomBytes(random, size);
  return frame(random.below(10), random.pick([0, 1, 4, 5, random.below(256)]), random.below(8), payload);
}

describe(
  'fuzzing HTTP/2',
  simulated(function () {
    this.timeout(60_000 * SCALE);

    it('valid requests are echoed intact, however they are framed, padded, interleaved and split', () =>
      fuzz(async random => {
        for (let run = 0; run < 20 * SCALE; run += 1) {
          const { frames, bodies } = conversation(random);
          const client = new FrameClient(echo);
          const replies = await client.send(
            ...split(random, Buffer.concat(frames), random.pick([9, 100, 5_000])),
          );
          expect(errorsOf(replies)).to.deep.equal([]);
          expect(bodies.map((_, index) => bodyOf(replies, 2 * index + 1))).to.deep.equal(bodies);
          expect([
            client.session.streamCount,
            client.session.flow.unreadBytes + client.session.flow.calls.bytes,
          ]).to.deep.equal([0, 0]);
        }
      }));

    long.it('corrupt frames cause no internal error, and every stream closes exactly once', () =>
      fuzz(async random => {
        for (let run = 0; run < 60 * SCALE; run += 1) {
          const { frames } = conversation(random);
          const index = random.below(frames.length);
          if (random.chance(0.5)) frames[index] = mutate(random, frames[index] as Buffer);
          else
            frames.splice(
              index,
              random.below(2),
              random.chance(0.5) ? randomFrame(random) : random.pick(frames),
            );
          const client = new FrameClient(echo);
          const errors = errorsOf(await client.send(...split(random, Buffer.concat(frames), 500)));
          expect(errors).not.to.include('connection INTERNAL');
          expect(client.socket.destroyed).to.equal(errors.some(error => error.startsWith('connection')));
          client.socket.destroy();
          await client.send();
          expect([
            client.session.streamCount,
            client.session.flow.unreadBytes + client.session.flow.calls.bytes,
          ]).to.deep.equal([0, 0]);
          for (const { events } of client.calls) expect(events.join()).to.match(/^(end|cancel|end,cancel)$/);
        }
      }),
    );

    slow.it('the HPACK decoder agrees with a model of the dynamic table', () =>
      fuzz(random => {
        const decoder = new HeaderDecoder();
        const encoder = new RandomEncoder(random);
        for (let run = 0; run < 500 * SCALE; run += 1) {
          const { block, fields } = encoder.nextBlock();
          expect([...(decoder.decode(block) ?? [['malformed']])]).to.deep.equal([...new Map(fields)]);
        }
      }),
    );

    slow.it('a corrupt header block is decoded or rejected with a reason', () =>
      fuzz(random => {
        for (let run = 0; run < 500 * SCALE; run += 1) {
          const decoder = new HeaderDecoder();
          const encoder = new RandomEncoder(random);
          decoder.decode(encoder.nextBlock().block);
          const size = random.below(8);
          const huffman = Buffer.concat([Buffer.from([0x04, 0x80 | size]), randomBytes(random, size)]);
          try {
            decoder.decode(random.chance(0.3) ? huffman : mutate(random, encoder.nextBlock().block));
          } catch (error) {
            expect(String(error)).to.match(/^RangeError: .*(header|Huffman|dynamic table)/);
          }
        }
      }),
    );
  }),
);

const FIRST_DYNAMIC_INDEX = 62;

/** Generates header blocks that use every representation of RFC 7541 §6, and tracks the table that they imply. */
class RandomEncoder {
  readonly #random: Random;
  readonly #table: Field[] = [];
  #maxBytes = 4_096;

  constructor(random: Random) {
    this.#random = random;
  }

  nextBlock(): { readonly block: Buffer; readonly fields: Field[] } {
    const parts: Buffer[] = [];
    if (this.#random.chance(0.05)) {
      this.#maxBytes = this.#random.pick([0, 100, 500, 4_096]);
      this.#evict();
      parts.push(hpackInteger(0x20, 5, this.#maxBytes));
    }
    const fields = Array.from({ length: this.#random.below(4) }, () => this.#nextField(parts));
    return { block: Buffer.concat(parts), fields };
  }

  #nextField(parts: Buffer[]): Field {
    const random = this.#random;
    // Favours the newest entries, so that equal blocks recur while the table changes.
    const position = random.below(random.pick([2, this.#table.length]));
    const known = random.chance(0.7) ? this.#table[position] : undefined;
    if (known !== undefined && random.chance(0.7)) {
      parts.push(hpackInteger(0x80, 7, FIRST_DYNAMIC_INDEX + position));
      return known;
    }
    const name = known?.[0] ?? `x-${random.text([...'abc-1'], 5)}`;
    const value = random.text([...'aZ \xff~'], random.pick([5, 200]));
    const pattern = random.pick([0x40, 0x40, 0x10, 0]);
    parts.push(hpackInteger(pattern, pattern === 0x40 ? 6 : 4, known ? FIRST_DYNAMIC_INDEX + position : 0));
    parts.push(...(known ? [value] : [name, value]).map(hpackString));
    if (pattern === 0x40) {
      this.#table.unshift([name, value]);
      this.#evict();
    }
    return [name, value];
  }

  #evict(): void {
    const size = () => this.#table.reduce((sum, [name, value]) => sum + name.length + value.length + 32, 0);
    while (size() > this.#maxBytes) this.#table.pop();
  }
}
