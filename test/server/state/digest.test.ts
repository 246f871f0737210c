import { expect } from 'chai';
import {
  Digest,
  fingerprintOf,
  type Hash,
  hashOf,
  hashOfNumbers,
  hashOfText,
} from '../../../server/state/digest.ts';

function hex(hash: Hash): string {
  const digest = new Digest();
  digest.toggle(hash);
  return digest.toString();
}

describe('the hash functions of the state', () => {
  it('every hash function gives the same result as in release 0.3.0', () => {
    const entry = { value: 'v', create: 2 ** 32 + 1, mod: 2 ** 33 + 2, version: 3 };
    const longValue = 'é😀x'.repeat(256);
    const hashes = [
      hashOf('/k', entry),
      hashOf('/k', { ...entry, lease: 7 }, 9),
      hashOf('/k', { ...entry, lease: '9007199254740993' }),
      hashOf('/k', { ...entry, value: longValue }),
      hashOf('/k', { ...entry, value: longValue }, 0, true),
      hashOf('/k', entry, 0, true),
      hashOfNumbers(1, 2 ** 40),
      hashOfText(longValue),
      hashOfText(longValue, true),
      fingerprintOf({ a: [1, 'x', null, longValue], b: { c: true }, d: undefined, e: 1 }, new Set(['e'])),
      fingerprintOf({ a: [longValue] }, undefined, true),
    ];
    // Recorded with that release. Other values would make the nodes of a mixed cluster diverge.
    expect(hashes.map(hex)).to.deep.equal([
      '8b1424f400590006',
      'cbbe6e2e5ac51a76',
      '4127374e5dd7975a',
      'ae57c204f95f0a57',
      'b2bbfcc6d513d895',
      '8b1424f400590006',
      '70f6c6d835471652',
      '8ee7ec4d0fd0f2f9',
      'b88e44b12cbc8a1d',
      '69f6f5a231461a57',
      '3ceb4e8500813a2d',
    ]);
  });
});
