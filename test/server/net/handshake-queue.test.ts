import type { Socket } from 'node:net';
import { expect } from 'chai';
import { HandshakeQueue } from '../../../server/net/handshake-queue.ts';
import type { Clock } from '../../../src/ports/clock.ts';

describe('the queue of TLS handshakes', () => {
  it('starts four in each iteration, skips clients that have left, and rests when it is empty', () => {
    const scheduled: (() => void)[] = [];
    const queue = new HandshakeQueue({ soon: callback => void scheduled.push(callback) } as Clock);
    /** The clients whose handshakes start in each iteration. One that is named `-` has left. */
    function admit(clients: string): string[] {
      const started: string[] = [];
      for (const name of clients) queue.add({ readable: name !== '-' } as Socket, () => started.push(name));
      const iterations: string[] = [];
      while (scheduled.length > 0 && iterations.length < 10) {
        for (const callback of scheduled.splice(0)) callback();
        iterations.push(started.splice(0).join(''));
      }
      return iterations;
    }
    expect(admit('ab--cdef')).to.deep.equal(['', 'abcd', 'ef']);
    expect(admit('g')).to.deep.equal(['', 'g']);
  });
});
