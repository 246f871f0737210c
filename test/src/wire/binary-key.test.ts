import { isUtf8 } from 'node:buffer';
import { expect } from 'chai';
import { rangeOf } from '../../../src/kv/key-range.ts';
import { Keyspace } from '../../../src/kv/keyspace.ts';
import { listByKey } from '../../../src/kv/list.ts';
import { hasPrefix, isCanonicalKey, keyFromBytes, keyToBytes } from '../../../src/wire/binary-key.ts';
import { byCodePoint, ceilingText, prefixEnd } from '../../../src/wire/key-order.ts';
import { checkRequest } from '../../../src/wire/request.ts';
import { keyBytes } from '../../../src/wire/text.ts';
import { type Random, withSeed } from '../../../tools/shared/random.ts';
import { long, slow } from '../../shared/long.ts';

/** Characters and bytes at the boundaries of UTF-8. U+10080 and U+1F4A9 end in a surrogate that is also an escape. */
const CHARACTERS = [...'\0/a\x7f\x80п\u07ff\u0800€\ud7ff\ue000\uffff\u{10080}\u{1f4a9}\u{10ffff}'];
const BYTES = [
  0x80, 0x82, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0, 0xc2, 0xd0, 0xe0, 0xe2, 0xed, 0xf0, 0xf4, 0xff,
];

function randomBytes(random: Random): Buffer {
  const part = () =>
    random.chance(0.5) ? Buffer.from(random.pick(CHARACTERS)) : Buffer.of(random.pick(BYTES));
  return Buffer.concat(Array.from({ length: random.below(4) }, part));
}

/** Bytes that share a prefix with `bytes`. The prefix can end inside a character. */
function similarBytes(random: Random, bytes: Buffer): Buffer {
  const start = bytes.subarray(0, random.below(bytes.length + 1));
  return random.chance(0.4) ? start : Buffer.concat([start, randomBytes(random)]);
}

const startsWith = (bytes: Buffer, prefix: Buffer) => prefix.equals(bytes.subarray(0, prefix.length));

/** Checks a property for pairs of similar byte strings. */
const forPairs = (holds: (a: Buffer, b: Buffer) => boolean) =>
  withSeed(random => {
    for (let count = 0; count < 4_000; count += 1) {
      const a = randomBytes(random);
      const b = similarBytes(random, a);
      if (!holds(a, b) || !holds(b, a)) expect.fail(`${a.toString('hex')} and ${b.toString('hex')}`);
    }
  });

describe('keys of any bytes', () => {
  long.it('a spelling is lossless and canonical, survives JSON, and is the plain text for UTF-8', () =>
    forPairs(bytes => {
      const key = JSON.parse(Buffer.from(JSON.stringify(keyFromBytes(bytes))).toString()) as string;
      const isText = key === bytes.toString();
      const isLossless = bytes.equals(keyToBytes(key)) && keyBytes(key) === bytes.length;
      return isLossless && isCanonicalKey(key) && isText === isUtf8(bytes);
    }),
  );

  slow.it('keys are ordered as their bytes', () =>
    forPairs((a, b) => Math.sign(byCodePoint(keyFromBytes(a), keyFromBytes(b))) === Buffer.compare(a, b)),
  );

  slow.it('a prefix and its range select the keys that start with its bytes', () =>
    forPairs((a, b) => {
      const [key, prefix] = [keyFromBytes(a), keyFromBytes(b)];
      const end = prefixEnd(prefix);
      const isInRange = byCodePoint(prefix, key) <= 0 && (end === undefined || byCodePoint(key, end) < 0);
      const expected = startsWith(a, b);
      return hasPrefix(key, prefix) === expected && isInRange === expected && isCanonicalKey(end ?? '');
    }),
  );

  slow.it('a bound that is rounded up to text selects the same text keys', () =>
    forPairs((a, b) => {
      const ceiling = ceilingText(keyFromBytes(b));
      if (ceiling?.isWellFormed() === false) return false;
      const isAtOrAfter = ceiling !== undefined && byCodePoint(a.toString(), ceiling) >= 0;
      return !isUtf8(a) || isAtOrAfter === Buffer.compare(a, b) >= 0;
    }),
  );

  long.it('binary bounds select by bytes, also while a keyspace has only text keys', () =>
    withSeed(random => {
      for (let round = 0; round < 400; round += 1) {
        const isAllowed = (bytes: Buffer) => round % 2 === 0 || /^[\0-\ud7ff]*$/.test(keyFromBytes(bytes));
        const stored = Array.from({ length: 30 }, () => randomBytes(random)).filter(
          bytes => bytes.length > 0 && isAllowed(bytes),
        );
        const keys = new Keyspace();
        for (const bytes of stored) keys.put(keyFromBytes(bytes), '');
        const keysWhere = (test: (bytes: Buffer) => boolean) => [
          ...new Set(stored.filter(test).sort(Buffer.compare).map(keyFromBytes)),
        ];
        const from = similarBytes(random, stored[0] ?? Buffer.of());
        const to = randomBytes(random);
        const range = { from: keyFromBytes(from), to: keyFromBytes(to) };
        const inRange = keysWhere(bytes => bytes.compare(from) >= 0 && bytes.compare(to) < 0);
        const withPrefix = keysWhere(bytes => startsWith(bytes, from));
        const read = (isReversed: boolean) => [...keys.entriesInRange(range, isReversed)].map(([key]) => key);
        expect([read(false), read(true).reverse()]).to.deep.equal([inRange, inRange]);
        expect(listByKey(keys, { prefix: range.from }).keys).to.deep.equal(withPrefix);
        expect(keys.clone().deleteRange(range)).to.equal(inRange.length);
        expect(keys.deleteRange(rangeOf({ prefix: range.from }))).to.equal(withPrefix.length);
      }
    }),
  );

  it('a spelling is canonical exactly if its bytes are spelled that way', () => {
    const escapes = [0x80, 0xbf, 0xc1, 0xc2, 0xe1, 0xf4, 0xff].map(byte => 0xdc00 + byte);
    const units = [0x61, 0xd800, 0xdc7f, 0xdd00, ...escapes].map(unit => String.fromCharCode(unit));
    const pairs = units.flatMap(first => units.map(second => first + second));
    const keys = pairs.flatMap(first => pairs.map(second => first + second));
    const misjudged = keys.filter(key => isCanonicalKey(key) !== (keyFromBytes(keyToBytes(key)) === key));
    expect(misjudged).to.deep.equal([]);
  });

  it('list finds the directories below a prefix that ends inside a character', () => {
    const keys = new Keyspace();
    for (const key of ['€/a/b', '€/c']) keys.put(key, '');
    expect(listByKey(keys, { prefix: '\udce2\udc82', depth: 1 }).keys).to.deep.equal(['€/']);
  });

  it('a request accepts only the canonical spelling, and its limit counts bytes', () => {
    const check = (key: string) => () => checkRequest({ op: 'get', key }, 8);
    expect(check('\udcff'.repeat(1_024))).not.to.throw();
    expect(check('\udcff'.repeat(1_025))).to.throw('longer than 1024 bytes');
    expect(check('\udcc3\udca9')).to.throw('escapes bytes that are valid UTF-8');
    for (const key of ['\udc41', '\ud800', '\udd00']) expect(check(key)).to.throw('lone surrogate');
    expect(() => checkRequest({ op: 'set', key: 'k', value: '\udcff' }, 8)).to.throw('lone surrogate');
  });
});
