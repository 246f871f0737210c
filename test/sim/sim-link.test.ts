import { expect } from 'chai';
import { Rng } from '../../sim/core/rng.ts';
import { Timeline } from '../../sim/core/timeline.ts';
import { NetworkPath } from '../../sim/network/network-path.ts';
import { type LinkEnd, SimLink } from '../../sim/network/sim-link.ts';
import { MS } from '../../sim/world/event-loop.ts';
import type { Handshake } from '../../src/peers/handshake.ts';
import { MAX_BACKOFF_MS } from '../../src/peers/link.ts';
import { failure } from '../../src/wire/errors.ts';

describe('a simulated link', () => {
  it('a link whose handshake is rejected redials at the maximum backoff, like a real one', () => {
    const timeline = new Timeline();
    const handshakeTimesUs: number[] = [];
    const node = (id: string): LinkEnd => ({
      id,
      incarnation: 1,
      isRunning: true,
      runIoCallback: run => run(),
      accept() {
        handshakeTimesUs.push(timeline.now);
        return { outcome: { ok: false, error: failure('CLUSTER_MISMATCH', 'another cluster') } };
      },
      sessionOf: () => undefined,
    });
    new SimLink({
      timeline,
      path: new NetworkPath(timeline, new Rng(1)),
      from: node('n1'),
      to: node('n2'),
      handshake: {} as Handshake,
      events: { onUp() {}, onDown() {}, onReply() {} },
      onSend() {},
      onArrival: () => true,
      deliversStaleMessages: false,
    });
    while (timeline.step(10 * MAX_BACKOFF_MS * MS));
    // Jitter shortens a delay by at most half.
    expect(handshakeTimesUs.length).to.be.within(10, 20);
  });
});
