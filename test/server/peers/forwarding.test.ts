import { expect } from 'chai';
import type { ForwardMessage } from '../../../server/peers/forward-messages.ts';
import { RequestForwarder } from '../../../server/peers/forwarding.ts';
import type { Responder } from '../../../server/ports/requests.ts';
import { systemClock } from '../../../src/ports/system-clock.ts';
import type { Request } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { slow } from '../../shared/long.ts';
import { responderOf } from '../../shared/responders.ts';
import { fakeRoom, resetRoom } from '../../shared/room.ts';
import { withThresholds } from '../../shared/thresholds.ts';

describe('requests that were forwarded to this node', () => {
  const responders: Responder[] = [];
  const sent: ForwardMessage[] = [];
  let forwarding: RequestForwarder;

  beforeEach(() => {
    responders.length = 0;
    sent.length = 0;
    const transport = {
      send: (_to: string, message: ForwardMessage) => sent.push(message) > 0,
      isUp: () => true,
    };
    const service = {
      stage: 4,
      estimateReply: () => 0,
      execute: (_request: object, responder: Responder) => void responders.push(responder),
    };
    forwarding = new RequestForwarder(transport, service, { ...systemClock, now: () => 0 }, 0);
  });

  const forward = (number: number, timeoutMs: number, request: object = { op: 'get', key: '/a' }) =>
    forwarding.step('n2', { type: 'forward', number, timeoutMs, request } as ForwardMessage);

  it('a forwarded request is pending until its reply is sent, and a shutdown waits for it', () => {
    expect(forwarding.hasPendingReplies).to.equal(false);
    forward(1, 10_000);
    forward(2, 10_000);
    expect(forwarding.hasPendingReplies).to.equal(true);
    responders[1]?.reply({ ok: true, rev: 1 });
    expect(forwarding.hasPendingReplies).to.equal(true);
    responders[0]?.reply({ ok: true, rev: 1 });
    expect(forwarding.hasPendingReplies).to.equal(false);
    expect(sent.map(({ number }) => number)).to.deep.equal([2, 1]);
  });

  it('a forwarded request is not pending once it has expired or was rejected', () => {
    forward(1, -1);
    forward(2, 10_000, { op: 'nonsense' });
    expect(forwarding.hasPendingReplies).to.equal(false);
    expect(sent).to.have.length(1);
    forwarding.sweep('n1');
    responders[0]?.reply({ ok: true, rev: 1 });
    expect(sent).to.have.length(2);
  });

  it('beyond a thousand pending requests, a short heap rejects further ones', () => {
    fakeRoom(() => false);
    try {
      for (let number = 1; number <= 1_025; number += 1) forward(number, 10_000);
      expect(responders).to.have.length(1_024);
      expect(sent.at(-1))
        .to.have.nested.property('outcome.error')
        .that.includes({ code: 'BUSY', definite: true });
    } finally {
      resetRoom();
    }
  });
});

describe('requests that this node forwarded to the leader', () => {
  withThresholds({ forwardWindowBytes: 4 * 1_024 * 1_024 });

  const LEADER = { id: 'n2', address: '127.0.0.1:2' };
  let now: number;
  let sent: ForwardMessage[];
  let forwarding: RequestForwarder;

  beforeEach(() => {
    now = 0;
    sent = [];
    const transport = {
      send: (_to: string, message: ForwardMessage) => sent.push(message) > 0,
      isUp: () => true,
    };
    const service = {
      stage: 6,
      execute: () => {},
      estimateReply: ({ op }: Request) => (op === 'remove' ? 1_048_576 : 0),
    };
    forwarding = new RequestForwarder(
      transport,
      service,
      { ...systemClock, now: () => now },
      0,
      undefined,
      128 * 1_024 * 1_024,
    );
  });

  function forward(request: Request, to = LEADER): Outcome[] {
    const outcomes: Outcome[] = [];
    forwarding.forward(
      request,
      responderOf({ deadline: 30_000, reply: outcome => void outcomes.push(outcome) }),
      to,
    );
    return outcomes;
  }

  /** Advances time, and checks the leader every 100 ms. */
  function pass(milliseconds: number, leader: string | null): void {
    for (const end = now + milliseconds; now < end; now += 100) forwarding.sweep(leader);
  }

  it('a forwarded request fails with LEADER_LOST soon after its leader steps down, not at the deadline', () => {
    const change = forward({ op: 'set', key: '/a', value: '1' });
    const other = forward({ op: 'transfer-leader' });
    pass(20_000, 'n2');
    expect([change, other]).to.deep.equal([[], []]);
    pass(500, null);
    pass(2_000, 'n2');
    expect(change, 'the node was re-elected, and may still reply').to.deep.equal([]);
    pass(500, null);
    pass(700, 'n3');
    for (const [reply] of [change, other]) {
      expect(reply).to.have.property('error').that.includes({ code: 'LEADER_LOST', definite: false });
    }
  });

  it('further requests are queued in order, not forwarded, while too many large replies are outstanding', () => {
    for (let n = 0; n < 5; n += 1) forward({ op: 'remove', prefix: '/large/', prev: true });
    forward({ op: 'set', key: '/a', value: '1' });
    const deliverReply = (number: number) =>
      forwarding.step('n2', { type: 'forwarded', number, op: 'remove', outcome: { ok: true, rev: 1 } });
    expect(sent).to.have.length(4);
    deliverReply(1);
    expect(sent).to.have.length(5);
    deliverReply(2);
    expect(sent.map(({ number }) => number)).to.deep.equal([1, 2, 3, 4, 5, 6]);
  });

  it('a queued request for another follower is kept, although followers are silent towards each other', () => {
    for (let n = 0; n < 4; n += 1) forward({ op: 'remove', prefix: '/large/', prev: true });
    const hold = forward({ op: 'hold-level', on: true }, { id: 'n3', address: '127.0.0.1:3' });
    forwarding.bypassSilentLeaders('n2');
    expect(hold).to.deep.equal([]);
    forwarding.step('n2', { type: 'forwarded', number: 1, op: 'remove', outcome: { ok: true, rev: 1 } });
    expect(sent.at(-1)).to.have.nested.property('request.op', 'hold-level');
  });

  slow.it('with a heap of 128 MiB, the window holds 8,192 requests, however small they are', () => {
    for (let n = 0; n < 10_000; n += 1) forward({ op: 'set', key: '/a', value: '' });
    expect(sent).to.have.length(8_192);
  });

  it('a follower forwards at most one window of queued requests whose clients have disconnected', () => {
    const set = { op: 'set', key: '/a', value: 'x'.repeat(1_500_000) } as const;
    for (let n = 0; n < 20; n += 1)
      forwarding.forward(set, responderOf({ deadline: 30_000, isAbandoned: true }), LEADER);
    forward(set);
    pass(100, 'n2');
    for (const { number } of sent)
      forwarding.step('n2', { type: 'forwarded', number, op: 'set', outcome: { ok: true, rev: 1 } });
    expect(sent.map(({ number }) => number)).to.deep.equal([1, 2, 3, 4, 5, 6, 21]);
  });

  it('a former leader’s reply to a forwarded request is accepted only within a short grace period', () => {
    const [change, lateWrite] = [
      forward({ op: 'set', key: '/a', value: '1' }),
      forward({ op: 'set', key: '/a', value: '2' }),
    ];
    const deliverReply = (index: number): void =>
      forwarding.step('n2', {
        type: 'forwarded',
        number: sent[index]?.number ?? 0,
        op: 'set',
        outcome: { ok: true, rev: 1, mod: 1 },
      });
    pass(500, 'n3');
    deliverReply(0);
    pass(2_000, 'n3');
    deliverReply(1);
    expect(change).to.deep.equal([{ ok: true, rev: 1, mod: 1 }]);
    expect(lateWrite, 'one reply each').to.have.length(1);
    expect(lateWrite[0]).to.have.property('ok', false);
  });

  it('a forwarded request that never left its node fails with a definite error', () => {
    const pendingWrite = forward({ op: 'set', key: '/a', value: '1' });
    forwarding.onLinkDown('n3', false);
    expect(pendingWrite).to.deep.equal([]);
    forwarding.onLinkDown('n2', false);
    const forwarded = forward({ op: 'set', key: '/a', value: '2' });
    forwarding.onLinkDown('n2', true);
    expect(pendingWrite[0]).to.have.property('error').that.includes({ code: 'NO_LEADER', definite: true });
    expect(forwarded[0]).to.have.property('error').that.includes({ code: 'LEADER_LOST', definite: false });
  });
});
