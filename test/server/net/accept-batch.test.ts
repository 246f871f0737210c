import type { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { expect } from 'chai';
import { AcceptBatch } from '../../../server/net/accept-batch.ts';
import { ManualClock } from '../replica/fake-node.ts';

describe('new connections', () => {
  /** Runs one iteration for each character, with a new connection for each `+`. Returns how many each has admitted. */
  function admissionsOf(arrivals: string, iterationMs: number): string {
    const clock = new ManualClock();
    const batch = new AcceptBatch(clock);
    const admitted: Socket[] = [];
    const counts = [...arrivals].map(arrival => {
      if (arrival === '+')
        batch.add(new PassThrough().pause() as unknown as Socket, socket => admitted.push(socket));
      clock.time += iterationMs;
      clock.step();
      expect(admitted.some(socket => socket.isPaused())).to.equal(false);
      return admitted.splice(0).length;
    });
    expect([batch.size, clock.due.length]).to.deep.equal([0, 0]);
    return counts.join('');
  }

  it('are admitted together, in the first iteration that brings no more', () => {
    expect(admissionsOf('+  +++ + ', 1)).to.equal('010000301');
  });

  it('wait for 10 ms at most, however many follow', () => {
    expect(admissionsOf('+++++++ ', 4)).to.equal('00300301');
  });

  it('do not wait at a node whose iterations are long', () => {
    expect(admissionsOf('+++', 10)).to.equal('111');
  });
});
