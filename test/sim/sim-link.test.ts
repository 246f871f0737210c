import { expect } from 'chai';
import type { PeerSession } from '../../server/net/security.ts';
import type { NodeMessage } from '../../server/peers/codec.ts';
import type { Handshake } from '../../server/peers/handshake.ts';
import { MAX_BACKOFF_MS } from '../../server/peers/link.ts';
import { Rng } from '../../sim/core/rng.ts';
import { Timeline } from '../../sim/core/timeline.ts';
import { NetworkPath } from '../../sim/network/network-path.ts';
import { type LinkEnd, SimLink, simCodec } from '../../sim/network/sim-link.ts';
import { MS } from '../../sim/world/event-loop.ts';
import { failure } from '../../src/wire/errors.ts';

function startLink(
  timeline: Timeline,
  path: NetworkPath,
  accept: LinkEnd['accept'],
  onDown: (wasUp: boolean) => void = () => {},
): SimLink {
  const node = (id: string): LinkEnd => ({
    id,
    incarnation: 1,
    isRunning: true,
    runIoCallback: run => run(),
    accept,
    sessionOf: () => undefined,
  });
  return new SimLink({
    timeline,
    path,
    from: node('n1'),
    to: node('n2'),
    handshake: {} as Handshake,
    events: { onUp() {}, onDown, onReply() {} },
    onSend() {},
    onArrival: () => true,
    deliversStaleMessages: false,
  });
}

describe('a simulated link', () => {
  it('a link whose handshake is rejected redials at the maximum backoff, like a real one', () => {
    const timeline = new Timeline();
    const handshakeTimesUs: number[] = [];
    startLink(timeline, new NetworkPath(timeline, new Rng(1)), () => {
      handshakeTimesUs.push(timeline.now);
      return { outcome: { ok: false, error: failure('CLUSTER_MISMATCH', 'another cluster') } };
    });
    while (timeline.step(10 * MAX_BACKOFF_MS * MS));
    // Jitter shortens a delay by at most half.
    expect(handshakeTimesUs.length).to.be.within(10, 20);
  });

  describe('tells its node when it has lost a forwarded request, like a real one', () => {
    const FORWARD: NodeMessage = { type: 'forward', number: 1, timeoutMs: 1, request: { op: 'status' } };

    /** Sends a request during a cut, and heals the path. */
    function sendDuringCut(buffersMessages: boolean) {
      const timeline = new Timeline();
      const path = new NetworkPath(timeline, new Rng(1));
      const seen = { arrivals: 0, breaks: 0 };
      const session = { receive: () => seen.arrivals++, onClosed() {} } as unknown as PeerSession;
      const accept = () => ({ outcome: { ok: true, rev: 0 } as const, session });
      const link = startLink(timeline, path, accept, () => seen.breaks++);
      while (timeline.step(1_000 * MS));
      path.cut(buffersMessages);
      link.send(simCodec.encode(FORWARD));
      path.heal();
      while (timeline.step(2_000 * MS));
      return seen;
    }

    it('in a cut', () => {
      expect({ lossy: sendDuringCut(false), buffering: sendDuringCut(true) }).to.deep.equal({
        lossy: { arrivals: 0, breaks: 1 },
        buffering: { arrivals: 1, breaks: 0 },
      });
    });

    it('with a rejected handshake', () => {
      const timeline = new Timeline();
      const breaks: { wasUp: boolean }[] = [];
      const reject = () => ({
        outcome: { ok: false, error: failure('CLUSTER_MISMATCH', 'another') } as const,
      });
      const path = new NetworkPath(timeline, new Rng(1));
      const link = startLink(timeline, path, reject, wasUp => breaks.push({ wasUp }));
      link.redial();
      link.send(simCodec.encode(FORWARD));
      while (timeline.step(2_000 * MS));
      expect(breaks).to.deep.equal([{ wasUp: false }]);
    });
  });

  describe('after more messages than its queue holds', () => {
    const MESSAGE: NodeMessage = {
      type: 'install',
      term: 1,
      lastIndex: 1,
      lastTerm: 1,
      offset: 0,
      chunk: ['x'.repeat(1_048_576)],
      bytes: 0,
      hash: '',
    };

    /** Sends 17 MiB over an impaired path, and returns whether the link accepts one more message. */
    function acceptsMoreAfter(impair: (path: NetworkPath) => void): boolean {
      const timeline = new Timeline();
      const path = new NetworkPath(timeline, new Rng(1));
      const session = { receive() {}, onClosed() {} } as unknown as PeerSession;
      const link = startLink(timeline, path, () => ({ outcome: { ok: true, rev: 0 }, session }));
      while (timeline.step(1_000 * MS));
      impair(path);
      for (let count = 0; count < 17; count += 1) link.send(simCodec.encode(MESSAGE));
      return link.send(simCodec.encode(MESSAGE));
    }

    it('accepts more if the messages were lost', () => {
      const dropAll = (path: NetworkPath): void => {
        path.conditions = { ...path.conditions, loss: 1 };
      };
      expect({
        afterLoss: acceptsMoreAfter(dropAll),
        afterCut: acceptsMoreAfter(path => path.cut(false)),
      }).to.deep.equal({ afterLoss: true, afterCut: true });
    });

    it('refuses more while the messages wait', () => {
      expect(acceptsMoreAfter(path => path.cut(true))).to.equal(false);
    });
  });
});
