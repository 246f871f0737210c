import { expect } from 'chai';
import { TokenExtensions } from '../../../server/net/token-extensions.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { long, slow } from '../../shared/long.ts';

const TTL_MS = 1_000;

describe('the extensions of tokens', () => {
  slow.it('each use extends a token by one TTL, also beyond the tokens that are kept on the heap', () => {
    const rng = new Rng(1);
    const extensions = new TokenExtensions(TTL_MS);
    const expiries = new Map<string, number>();
    for (let [step, now] = [0, 0]; step < 10_000; step += 1) {
      now += step % 2_000 === 0 ? rng.between(500, 2_500) : rng.between(0, 2);
      const token = `${rng.between(0, 500)}`.padEnd(1_000, '.');
      const remainingMs = (expiresAt = 0) => Math.max(0, expiresAt - now);
      expect(remainingMs(extensions.expiryOf(token))).to.equal(remainingMs(expiries.get(token)));
      extensions.extend(token, now);
      expiries.set(token, now + TTL_MS);
    }
  });

  long.it('100,000 tokens are extended, and others only once some have expired', () => {
    const extensions = new TokenExtensions(TTL_MS);
    const expiryAfterUse = (token: string, now: number) => {
      extensions.extend(token, now);
      return extensions.expiryOf(token);
    };
    for (let count = 0; count < 100_000; count += 1) extensions.extend(`${count}`, 500);
    expect(expiryAfterUse('new', 500)).to.equal(undefined);
    expect(expiryAfterUse('99999', 1_400)).to.equal(2_400);
    expect(expiryAfterUse('new', 2_400)).to.equal(3_400);
  });
});
