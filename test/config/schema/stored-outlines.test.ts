import { expect } from 'chai';
import { outlinesOf } from '../../../config/schema/stored-outlines.ts';
import { Meter } from '../../../config/schema/work.ts';
import { Store } from '../../../server/state/store.ts';
import { setThresholds } from '../../../src/tuning/thresholds.ts';
import { slow } from '../../shared/long.ts';
import { fakeRoom, resetRoom } from '../../shared/room.ts';

describe('the outlines of a store', () => {
  beforeEach(() => setThresholds({ validationCacheCharacters: 1_000, validationWorkPerStep: 500 }));
  afterEach(() => setThresholds());

  /** A store in which every directory has an outline of about 15 characters for each member. */
  function storeWith(memberCount: number) {
    const members = Array.from({ length: memberCount }, (_, n) => [`m${n}`, 'number']);
    const value = JSON.stringify(Object.fromEntries(members));
    const reads: string[] = [];
    const get = (key: string) => {
      reads.push(key);
      return { value };
    };
    return { get, reads };
  }

  for (const [size, memberCount] of [
    ['half of the cache', 40],
    ['more than the cache', 200],
  ] as const)
    it(`are parsed once if lookups alternate between a few that each take ${size}`, () => {
      const store = storeWith(memberCount);
      const outlines = outlinesOf(store);
      for (let round = 0; round < 5; round += 1)
        for (const directory of ['/a/', '/b/', '/c/'])
          expect(outlines(directory)?.get('m7')).to.eql({ name: 'm7', type: 'number' });
      expect(store.reads).to.have.length(3);
    });

  it('are parsed once if lookups alternate between dozens that each take a tenth of the cache', () => {
    const store = storeWith(5);
    const outlines = outlinesOf(store);
    for (let n = 0; n < 200; n += 1) outlines(`/${n % 40}/`);
    expect(store.reads).to.have.length(40);
  });

  slow.it('are not all kept', () => {
    const store = storeWith(200);
    const outlines = outlinesOf(store);
    for (let n = 0; n < 100; n += 1) outlines(`/${n}/`);
    outlines('/50/');
    expect(store.reads).to.have.length(101);
  });

  it('are all kept if they take a small part of the free heap', () => {
    const store = storeWith(200);
    fakeRoom(() => true, 1_000_000_000);
    try {
      const outlines = outlinesOf(store);
      for (let n = 0; n < 200; n += 1) outlines(`/${n % 100}/`);
    } finally {
      resetRoom();
    }
    expect(store.reads).to.have.length(100);
  });

  it('stay cached below one that exceeds the cache', () => {
    const [large, small] = [storeWith(200), storeWith(2)];
    const outlines = outlinesOf({ get: key => (key.startsWith('/.') ? large : small).get(key) });
    for (const directory of ['/', '/a/', '/b/', '/', '/a/', '/b/']) outlines(directory);
    expect({ large: large.reads.length, small: small.reads.length }).to.eql({ large: 1, small: 2 });
  });

  it('find a member outside the heap whichever path was looked up before', () => {
    setThresholds({ validationCacheCharacters: 0 });
    const outline = outlinesOf(storeWith(12))('/');
    const names = Array.from({ length: 12 }, (_, n) => `m${n}`);
    const paths = ['a', 'z', ...names, ...names.map(name => `${name}/x`)];
    for (const first of paths)
      for (const second of paths) {
        outline?.get(first);
        expect(outline?.get(second)?.name).to.equal(names.find(name => name === second));
      }
  });

  it('end the step in which a large one is parsed, and use up no budget', () => {
    const meter = new Meter();
    outlinesOf(storeWith(200), meter)('/a/');
    expect({ isDue: meter.isDue, charged: meter.take() }).to.eql({ isDue: true, charged: 0 });
  });
});

describe('the outline of a wide object', () => {
  function lookUp(type: string, memberCount = 200): object | undefined {
    const members = Array.from({ length: memberCount }, (_, index) => [`member${index}`, type]);
    const store = new Store();
    store.put('/wide/.raftline-outline', JSON.stringify(Object.fromEntries(members)));
    return outlinesOf(store)('/wide/')?.get('member0');
  }

  it('is parsed once for successive requests, until its text changes', () => {
    const first = lookUp('string');
    expect(lookUp('string')).to.equal(first);
    expect(lookUp('number')).to.deep.equal({ name: 'member0', type: 'number' });
  });

  it('is forgotten once other outlines exceed the cache', () => {
    const first = lookUp('string');
    for (let count = 201; count < 221; count += 1) lookUp('string', count);
    const again = lookUp('string');
    expect(again).to.deep.equal(first);
    expect(again).not.to.equal(first);
  });
});
