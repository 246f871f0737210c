import { expect } from 'chai';
import { parseRoute, type Route } from '../../../lab/web/address.ts';

/** Every URL fragment of the current page or a released one, and its route. */
const ADDRESSES: Readonly<Record<string, Route>> = {
  '': { show: 'welcome' },
  '#lab': { show: 'lab' },
  '#first-tour': { show: 'first-tour' },
  '#votes': { show: 'votes' },
  '#split-vote': { show: 'election', name: 'split-vote' },
  '#stage-8': { show: 'sandbox', stage: 8, seed: undefined },
  '#stage-6-17': { show: 'sandbox', stage: 6, seed: 17 },
  '#tour-0': { show: 'tour', stage: 0 },
  '#tour-2': { show: 'tour', stage: 2 },
  '#figure-8-overwritten': { show: 'story', name: 'figure-8-overwritten' },
  '#seed=12': { show: 'film', of: 12, at: undefined },
  '#seed=12&at=5s': { show: 'film', of: 12, at: 5_000 },
  '#seed=12&at=5.25': { show: 'film', of: 12, at: 5_250 },
  '#scenario=a%20leader%20(Figure%208)': { show: 'film', of: 'a leader (Figure 8)', at: undefined },
  '#scenario=a%20leader&at=5s': { show: 'film', of: 'a leader', at: 5_000 },
};

describe('URL fragments of the page', () => {
  for (const [address, location] of Object.entries(ADDRESSES)) {
    it(`the address ${address || 'without #'} opens its view`, () => {
      expect(parseRoute(address)).to.deep.equal(location);
    });
  }

  it('an unknown URL fragment is reported as unknown', () => {
    for (const address of ['#tour-9', '#stage-1', '#stage-12', '#seed=x', '#%', '#A b'])
      expect(parseRoute(address).show, address).to.equal('nothing');
  });
});
