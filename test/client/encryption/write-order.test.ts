import { expect } from 'chai';
import { Call, type Fields } from '../../../client/connection/call.ts';
import { findOvertakers } from '../../../client/encryption/write-order.ts';
import type { Clock } from '../../../src/ports/clock.ts';

const TIMEOUT_MS = 1_000;
const SECRET = { op: 'set', key: '/app/password', is: 'held' };
const URGENT = { op: 'set', key: '/urgent', hasSignal: true };
const PLAIN = { op: 'set', key: '/plain' };
const ENCRYPTED = { op: 'set', key: '/app/token', is: 'encrypted' };

/** The positions of the requests that may overtake. `is` says whether one is held, held blindly or encrypted. */
function overtakersOf(requests: readonly Fields[], now = 0): number[] {
  const calls = requests.map(({ op, hasSignal = false, is, ...fields }) =>
    Object.assign(new Call({ now: () => 0 } as Clock, { op: String(op), fields, timeout: TIMEOUT_MS }), {
      hasSignal,
      encryption: is === 'encrypted' ? 'checked' : 'unchecked',
    }),
  ) as Call[];
  const stateOf = (call: Call) => requests[calls.indexOf(call)]?.is;
  const gate = {
    holds: (call: Call) => stateOf(call) === 'held' || stateOf(call) === 'blind',
    isHeldBlindly: (call: Call) => stateOf(call) === 'blind',
  };
  return [...findOvertakers(calls, gate, now)].map(call => calls.indexOf(call));
}

describe('writes behind one that is being encrypted', () => {
  it('overtake at once if they are plain, unless the held one may be plain too', () => {
    expect(overtakersOf([SECRET, PLAIN, ENCRYPTED])).to.eql([1]);
    expect(overtakersOf([{ ...SECRET, is: 'blind' }, PLAIN])).to.eql([]);
    expect(overtakersOf([{ ...SECRET, is: 'blind' }, PLAIN, URGENT])).to.eql([1, 2]);
  });

  it('keep their place until half of their timeout has passed, if they are encrypted', () => {
    expect(overtakersOf([SECRET, ENCRYPTED], TIMEOUT_MS / 2 - 1)).to.eql([]);
    expect(overtakersOf([SECRET, ENCRYPTED], TIMEOUT_MS / 2)).to.eql([1]);
  });

  it('overtake at once if they have a signal or a lease', () => {
    for (const request of [
      { ...ENCRYPTED, hasSignal: true },
      { ...ENCRYPTED, lease: 7 },
      { op: 'txn', else: [{ ...ENCRYPTED, lease: 7 }], is: 'encrypted' },
    ])
      expect(overtakersOf([SECRET, request]), JSON.stringify(request)).to.eql([1]);
  });

  it('never overtake a write to the same key, range or lease', () => {
    const secret = { ...SECRET, lease: 7 };
    for (const request of [
      { op: 'remove', key: '/app/password' },
      { op: 'remove', prefix: '/app/' },
      { op: 'remove', key: '/a', to: '' },
      { ...PLAIN, if: { key: '/app/password', exists: true } },
      { op: 'txn', else: [{ op: 'get', key: '/app/password' }] },
      { op: 'revoke', lease: 7 },
    ])
      expect(overtakersOf([secret, request], TIMEOUT_MS), JSON.stringify(request)).to.eql([]);
    const clearing = { op: 'txn', else: [{ op: 'remove', prefix: '/u' }, SECRET], is: 'held' };
    expect(overtakersOf([clearing, URGENT])).to.eql([]);
  });

  it('never change what a held write reads, but may read it too', () => {
    const guarded = { ...SECRET, lease: 7, if: [{ key: '/lock', create: 3 }] };
    expect(overtakersOf([guarded, { op: 'remove', key: '/lock', hasSignal: true }])).to.eql([]);
    expect(overtakersOf([guarded, { ...PLAIN, lease: 7, if: guarded.if }])).to.eql([1]);
  });

  it('overtake a write that must wait, unless they conflict with that too', () => {
    const waiting = { op: 'txn', else: [{ op: 'remove', prefix: '/app/' }, PLAIN] };
    expect(overtakersOf([SECRET, waiting, URGENT, PLAIN])).to.eql([2]);
  });

  it('include a policy change, unless it applies to a held write', () => {
    const changes = ['/other/', '/app/'].map(prefix => ({ op: 'set-policy', prefix }));
    expect(overtakersOf([SECRET, ...changes, URGENT])).to.eql([1, 3]);
  });
});
