import { expect } from 'chai';
import { firstSorted } from '../../../server/state/sorted-keys.ts';
import { runToCompletion, WorkMeter } from '../../../server/state/work.ts';
import { Rng } from '../../../sim/core/rng.ts';
import type { Entry } from '../../../src/kv/keyspace.ts';
import { bytesOfValue, DATA_URL_PREFIX } from '../../../src/wire/data-url.ts';

/** Empty, short and long values, which Node allocates in different ways. */
function randomValue(rng: Rng): string {
  const length = rng.chance(0.02) ? 40_000 : rng.below(4);
  if (rng.chance(0.5)) return `${['', 'a', 'é', '～', '😀'][rng.below(5)]}`.repeat(length);
  return DATA_URL_PREFIX + Buffer.alloc(length, 0x60 * rng.below(3) + 1).toString('base64');
}

describe('keys that are sorted by the bytes of their values', () => {
  for (const desc of [false, true])
    it(`are in ${desc ? 'descending' : 'ascending'} order, and equal ones keep their order`, () => {
      const rng = new Rng(1);
      const pairs = Array.from({ length: 1_000 }, (_, index): [string, Entry] => [
        `/${index}`,
        { value: randomValue(rng), create: 1, mod: 1, version: 1 },
      ]);
      const expected = pairs
        .map(([key, { value }]) => ({ key, bytes: bytesOfValue(value) }))
        .sort((a, b) => (desc ? -1 : 1) * a.bytes.compare(b.bytes));
      const order = { by: 'value', desc, bytes: true } as const;
      const sorted = runToCompletion(firstSorted(pairs, () => true, order, 900, new WorkMeter()));
      expect([...sorted].map(([key]) => key)).to.deep.equal(expected.slice(0, 900).map(({ key }) => key));
    });
});
