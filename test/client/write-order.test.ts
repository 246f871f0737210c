import { expect } from 'chai';
import { Call, type Fields } from '../../client/call.ts';
import { findOvertakers } from '../../client/encryption/write-order.ts';
import type { Clock } from '../../src/ports/clock.ts';

const TIMEOUT_MS = 1_000;
const SECRET = { op: 'set', key: '/app/password', is: 'held' };
const URGENT = { op: 'set', key: '/urgent', hasSignal: true };
const PLAIN = { op: 'set', key: '/plain' };

/** The positions of the requests that may overtake. `is` says whether a request is held or has been encrypted. */
function overtakersOf(requests: readonly Fields[], now = 0): number[] {
  const calls = requests.map(({ op, hasSignal = false, is, ...fields }) =>
    Object.assign(new Call({ now: () => 0 } as Clock, { op: String(op), fields, timeout: TIMEOUT_MS }), {
      hasSignal,
      encryption: is === 'encrypted' ? 'checked' : 'unchecked',
    }),
  ) as Call[];
  const isHeld = (call: Call) => requests[calls.indexOf(call)]?.is === 'held';
  return [...findOvertakers(calls, isHeld, now)].map(call => calls.indexOf(call));
}

describe('writes behind one that is being encrypted', () => {
  it('keep their place until half of their timeout has passed', () => {
    expect(overtakersOf([SECRET, PLAIN], TIMEOUT_MS / 2 - 1)).to.eql([]);
    expect(overtakersOf([SECRET, PLAIN], TIMEOUT_MS / 2)).to.eql([1]);
  });

  it('overtake at once if they have a signal or concern a lease', () => {
    for (const request of [
      URGENT,
      { ...PLAIN, lease: 7 },
      { op: 'txn', else: [{ ...PLAIN, lease: 7 }] },
      { op: 'grant', ttl: 2 },
      { op: 'revoke', lease: 7 },
    ])
      expect(overtakersOf([SECRET, request]), JSON.stringify(request)).to.eql([1]);
  });

  it('overtake together, in their order', () => {
    expect(overtakersOf([SECRET, PLAIN, URGENT])).to.eql([1, 2]);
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

  it('never overtake a plain write or a policy change that must wait', () => {
    expect(overtakersOf([SECRET, { op: 'remove', prefix: '/app/' }, URGENT])).to.eql([]);
    expect(overtakersOf([SECRET, { op: 'set-policy', prefix: '/other/' }, URGENT])).to.eql([]);
  });

  it('overtake an encrypted write that must wait, unless they share a key with it', () => {
    const encrypted = { op: 'txn', else: [SECRET, PLAIN], is: 'encrypted' };
    expect(overtakersOf([SECRET, encrypted, URGENT, PLAIN])).to.eql([2]);
  });
});
