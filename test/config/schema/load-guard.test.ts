import { expect } from 'chai';
import { readSchema } from '../../../config/schema/reader.ts';
import { fakeRoom, resetRoom } from '../../shared/room.ts';

const MEMBERS = 10_000;

describe('reading a wide schema', () => {
  afterEach(resetRoom);

  for (const [keyword, container] of [
    ['allOf', []],
    ['properties', {}],
  ] as const)
    it(`checks the heap between the members of ${keyword}`, () => {
      const unchecked = new Set<string | symbol>();
      let maxUnchecked = 0;
      fakeRoom(() => {
        unchecked.clear();
        return true;
      });
      const members = new Proxy(
        Object.assign(
          container,
          Array.from({ length: MEMBERS }, () => ({})),
        ),
        {
          get(target, name) {
            maxUnchecked = Math.max(maxUnchecked, unchecked.add(name).size);
            return Reflect.get(target, name);
          },
        },
      );
      Array.from(readSchema({ [keyword]: members }));
      expect(maxUnchecked).to.be.within(1, MEMBERS / 2);
    });
});
