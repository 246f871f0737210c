import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { expect } from 'chai';
import { FRAME, FRAME_HEADER_BYTES } from '../../../server/net/http2-frames.ts';
import { Http2Output } from '../../../server/net/http2-output.ts';
import { FlushThreshold, ReplyWriter } from '../../../server/net/output.ts';
import { TestHost } from './test-host.ts';

const MESSAGES = Array.from({ length: 1_000 }, (_, index) => `${index}`.padStart(9, '0'));

/** The socket of a client that reads nothing until `readAll`, which resolves with the writes that it has had. */
function pausedClient() {
  const writes: Buffer[] = [];
  let completeWrite: (() => void) | undefined;
  const socket = new Duplex({
    read: () => {},
    write: (chunk: Buffer, _encoding, done) => {
      writes.push(chunk);
      completeWrite = done;
    },
  }) as Socket;
  async function readAll(): Promise<Buffer[]> {
    for (let done = completeWrite; done !== undefined; done = completeWrite) {
      completeWrite = undefined;
      done();
      await setImmediate();
    }
    return writes;
  }
  const host = new TestHost();
  return { socket, clock: host.clock, flow: host.connect(socket).flow, readAll };
}

describe('short messages for a client that does not read, each in an iteration of its own', () => {
  it('lines share a few writes, and all arrive when it reads again', async () => {
    const { socket, flow, readAll } = pausedClient();
    const output: ReplyWriter = new ReplyWriter(socket, flow, new FlushThreshold(), () => output.flush());
    for (const message of MESSAGES) {
      output.add(message);
      output.flush();
    }
    expect(output.isFlushed).to.equal(false);
    const writes = await readAll();
    expect(writes.length).to.be.below(20);
    expect(writes.join('')).to.equal(`${MESSAGES.join('\n')}\n`);
  });

  for (const endsSocket of [false, true])
    it(`HTTP/2 frames share a few writes, and all arrive${endsSocket ? ' before the end' : ''}`, async () => {
      const { socket, clock, flow, readAll } = pausedClient();
      const output = new Http2Output(socket, clock, flow, () => {});
      for (const message of MESSAGES) {
        output.sendFrame(FRAME.DATA, 0, 1, Buffer.from(message));
        output.flush();
      }
      if (endsSocket) output.end();
      const writes = await readAll();
      expect(writes.length).to.be.below(25);
      const payloads = Buffer.concat(writes)
        .toString('latin1')
        .match(/.{18}/gs)
        ?.map(frame => frame.slice(FRAME_HEADER_BYTES));
      expect(payloads).to.deep.equal(MESSAGES);
    });
});
