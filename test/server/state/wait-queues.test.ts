import { expect } from 'chai';
import { OBJECT_BYTES } from '../../../server/memory/sizes.ts';
import { Store } from '../../../server/state/store.ts';
import { list } from '../../../src/kv/list.ts';
import { type Random, withSeed } from '../../../tools/shared/random.ts';
import { slow } from '../../shared/long.ts';
import { reload } from './reload.ts';
import { attempt, read, set, storeAfter, txn, write } from './stores.ts';

const GRANT = { op: 'grant', ttl: 60, at: 0 };
const QUEUE = { key: '/q/', to: '/q0' };

/** A queue whose keys are not in the order of their age. */
function queueOf(length: number): Store {
  const waiters = Array.from({ length }, (_, index) => set(`/q/${(index * 7) % length}`, '', { lease: 1 }));
  return storeAfter(GRANT, ...waiters);
}

/** How many entries a request takes from the store. */
function visitsOf(store: Store, request: () => unknown): number {
  let visits = 0;
  function* counted<Item>(items: Iterable<Item>): Generator<Item> {
    for (const item of items) {
      visits += 1;
      yield item;
    }
  }
  const { entries, entriesInRange, get } = Store.prototype;
  store.entries = from => counted(entries.call(store, from));
  store.entriesInRange = (...range) => counted(entriesInRange.apply(store, range));
  store.get = key => [...counted([get.call(store, key)])][0];
  request();
  return visits;
}

describe('a queue of waiters', () => {
  const first = { op: 'range', ...QUEUE, by: 'create', limit: 1 };
  const requests: Record<string, (store: Store) => unknown> = {
    'listing its holder': store => read(store, { op: 'list', prefix: '/q/', depth: 1, since: 0, limit: 2 }),
    'listing a predecessor': store => read(store, { op: 'list', prefix: '/q/', before: 9, limit: 2 }),
    'a range for its holder': store => read(store, first),
    'a range for a predecessor': store => read(store, { ...first, desc: true, maxCreate: 9 }),
    'joining it in a transaction': store => write(store, txn(set('/q/new', '', { lease: 1 }), first)),
  };
  for (const [name, request] of Object.entries(requests)) {
    it(`${name} visits no more keys in a long queue than in a short one`, () => {
      const [short, long] = [queueOf(10), queueOf(100)].map(store => visitsOf(store, () => request(store)));
      expect(long).to.equal(short);
    });
  }

  it('a key takes memory in the index only while it has a granted lease', () => {
    const store = storeAfter(GRANT, set('/q/a', '', { lease: 1 }), set('/q/b', '', { ttl: 9, at: 0 }));
    expect(store.memory.leases).to.equal(2 * OBJECT_BYTES.lease + OBJECT_BYTES.queuedKey);
    expect(write(store, set('/q/a')).memory.leases).to.equal(2 * OBJECT_BYTES.lease);
  });

  slow.it('its reads return what a scan returns, after any writes, rollbacks, copies and snapshots', () =>
    withSeed(random => {
      let store = storeAfter();
      let indexedReads = 0;
      for (let step = 0; step < 600; step += 1) {
        attempt(store, randomWrite(random, store));
        if (random.chance(0.02)) store = random.chance(0.5) ? reload(store) : new Store(store);
        if (store.entriesByAge({ from: '/q/', to: '/q0' }, {}) !== undefined) indexedReads += 1;
        const scanning = Object.assign(new Store(store), { entriesByAge: () => undefined });
        const maybeRev = () => (random.chance(0.4) ? random.below(store.rev + 2) : undefined);
        const limit = 1 + random.below(6);
        const filters = { minCreate: maybeRev(), maxCreate: maybeRev(), minMod: maybeRev() };
        const range = { ...first, ...filters, limit, desc: random.chance(0.5) };
        expect(read(store, range)).to.deep.equal(read(scanning, range));
        const bound = { [random.pick(['since', 'before'])]: random.below(store.rev + 2) };
        const query = { prefix: '/q/', depth: 1, values: true, limit, ...bound };
        expect(read(store, { op: 'list', ...query })).to.deep.equal(list(store, query));
      }
      expect(indexedReads, 'the reads that used the index').to.be.above(50);
    }),
  );
});

function randomWrite(random: Random, store: Store): object {
  const leases = [...store.leases.entries()].filter(({ isImplicit }) => !isImplicit).map(({ id }) => id);
  if (leases.length < 3) return GRANT;
  const key = () => `${random.pick(['/q/', '/q/', '/q/', '/p/', '/q0'])}${random.pick([...'abcdef€😀', ''])}`;
  const join = () => set(key(), '', { lease: random.pick(leases) });
  const leave = () => ({ op: 'remove', key: key() });
  if (random.chance(0.03))
    return random.pick([set(key()), set(key(), '', { ttl: 9, at: 0 }), { ...join(), key: '/q/inner/a' }]);
  if (random.chance(0.08))
    return random.pick([
      { op: 'revoke', lease: random.pick(leases) },
      { op: 'remove', prefix: '/q/' },
    ]);
  const several = txn(join(), leave(), join(), join());
  return random.pick([join(), leave(), several, { ...several, dryRun: true }]);
}
