import { expect } from 'chai';
import { Call } from '../../../client/connection/call.ts';
import { HeldWrites } from '../../../client/connection/held-writes.ts';
import type { Clock } from '../../../src/ports/clock.ts';

const write = (key: string) =>
  new Call({ now: () => 0 } as Clock, { op: 'set', fields: { key }, timeout: 1 });

describe('the writes that are held for encryption', () => {
  let unencrypted: Set<Call>;
  let blindlyHeld: Set<Call>;
  let held: HeldWrites;

  beforeEach(() => {
    unencrypted = new Set();
    blindlyHeld = new Set();
    const gate = {
      claim: (call: Call) => unencrypted.has(call),
      isHeldBlindly: (call: Call) => blindlyHeld.has(call),
    };
    held = new HeldWrites(gate, () => {});
  });

  function holdSecret({ key = '/app/password', isBlind = false } = {}): void {
    const secret = write(key);
    if (isBlind) blindlyHeld.add(secret);
    unencrypted.add(secret);
    expect(held.hold(secret)).to.equal(true);
  }

  function releasedKeys(): unknown[] {
    const keys: unknown[] = [];
    held.release(call => keys.push(call.parseFields().key) > 0);
    return keys;
  }

  it('a plain write waits only while it conflicts with a waiting one, and they leave in order', () => {
    holdSecret();
    expect(['/app/size', '/app/password'].map(key => held.hold(write(key)))).to.eql([false, true]);
    expect(releasedKeys()).to.eql([]);
    unencrypted.clear();
    holdSecret({ key: '/app/token' });
    held.release(() => false);
    expect(releasedKeys()).to.eql(['/app/password', '/app/password']);
    expect(held.hold(write('/app/password'))).to.equal(false);
  });

  it('a write that is being retried does not wait, since it has lost its place anyway', () => {
    holdSecret();
    expect(held.hold(Object.assign(write('/app/password'), { attempts: 1 }))).to.equal(false);
  });

  it('a write that has overtaken the others is no longer held, and holds up no later one', () => {
    holdSecret();
    holdSecret({ key: '/app/token' });
    held.removeIf(call => call.parseFields().key === '/app/token');
    expect(held.hold(write('/app/token'))).to.equal(false);
    unencrypted.clear();
    expect(releasedKeys()).to.eql(['/app/password']);
  });

  it('a secret that is already encrypted waits behind an earlier one', () => {
    holdSecret();
    expect(held.hold(Object.assign(write('/app/token'), { encryption: 'checked' }))).to.equal(true);
  });

  it('all writes wait behind one that was held before the prefixes were known', () => {
    holdSecret({ isBlind: true });
    expect(held.hold(write('/other'))).to.equal(true);
    unencrypted.clear();
    releasedKeys();
    holdSecret();
    expect(held.hold(write('/other'))).to.equal(false);
  });
});
