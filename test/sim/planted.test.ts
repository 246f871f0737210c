import { expect } from 'chai';
import { tryPlants } from '../../sim/planting.ts';
import { PLANTS } from '../../sim/plants.ts';
import { patched, patchedFile } from '../../sim/variants.ts';
import { long } from '../shared/long.ts';

long.describe('planted bugs', () => {
  const caught = new Map<string, string>();

  before(async function () {
    this.timeout(300_000);
    await tryPlants(PLANTS, { isProven: true }, ({ plant, finding }) => {
      if (finding !== undefined) caught.set(plant.name, finding.property);
    });
  });

  for (const { name, caughtBy } of PLANTS) {
    const by = typeof caughtBy === 'string' ? caughtBy : caughtBy.title;
    it(`a planted bug is caught: ${name}, by "${by}"`, () => {
      expect(caught.get(name)).to.be.a('string');
    });
  }
});

describe('the patches of planted bugs', () => {
  it('every planted bug can be applied to the present code', () => {
    for (const plant of PLANTS) expect(patchedFile(plant)).to.be.a('string');
  });

  it('a patch that fits no place or several places is an error', () => {
    const plant = { file: 'a.js', find: 'x', replace: 'y' };
    expect(patched('a x b', plant)).to.equal('a y b');
    expect(() => patched('a b', plant)).to.throw('0 places');
    expect(() => patched('x x', plant)).to.throw('2 places');
  });
});
