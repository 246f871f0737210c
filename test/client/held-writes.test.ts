import { expect } from 'chai';
import { Call } from '../../client/call.ts';
import { HeldWrites } from '../../client/held-writes.ts';
import type { Clock } from '../../src/ports/clock.ts';

const write = (key: string) =>
  new Call({ now: () => 0 } as Clock, { op: 'set', fields: { key }, timeout: 1 });

describe('the writes that are held for encryption', () => {
  let unencrypted: Set<Call>;
  let gate: { arePrefixesKnown: boolean };
  let held: HeldWrites;

  beforeEach(() => {
    unencrypted = new Set();
    const methods = {
      claim: (call: Call) => unencrypted.has(call),
      touchesEncryptedKeys: ({ fields }: Call) => String(fields.key).startsWith('/app/'),
    };
    const newGate = { ...methods, arePrefixesKnown: true };
    gate = newGate;
    held = new HeldWrites(newGate, () => {});
  });

  function holdSecret(): void {
    const secret = write('/app/password');
    unencrypted.add(secret);
    expect(held.hold(secret)).to.equal(true);
  }

  function releasedKeys(): unknown[] {
    const keys: unknown[] = [];
    held.release(({ fields }) => keys.push(fields.key) > 0);
    return keys;
  }

  it('a write under an encrypting prefix waits behind a secret, and all later ones behind that', () => {
    expect(held.hold(write('/app/size'))).to.equal(false);
    holdSecret();
    expect(['/other', '/app/size', '/later'].map(key => held.hold(write(key)))).to.eql([false, true, true]);
    expect(releasedKeys()).to.eql([]);
    unencrypted.clear();
    held.release(() => false);
    expect(releasedKeys()).to.eql(['/app/password', '/app/size', '/later']);
  });

  it('all writes wait behind one that was held before the prefixes were known', () => {
    gate.arePrefixesKnown = false;
    holdSecret();
    gate.arePrefixesKnown = true;
    expect(held.hold(write('/other'))).to.equal(true);
    unencrypted.clear();
    releasedKeys();
    holdSecret();
    expect(held.hold(write('/other'))).to.equal(false);
  });
});
