import { expect } from 'chai';
import {
  baseKeyOf,
  chainOf,
  formatBase,
  isBaseKey,
  layerAround,
  parseBase,
} from '../../../config/document/base.ts';
import { isOutline } from '../../../config/document/outline.ts';

function storeWith(bases: Record<string, string | undefined>) {
  const texts = new Map(
    Object.entries(bases).map(([layer, base]) => [baseKeyOf(layer), formatBase(layer, base)]),
  );
  return (key: string) => texts.get(key);
}

describe('the key that names the base of a layer', () => {
  it('is an outline with a relative path', () => {
    const [key, text] = [baseKeyOf('/shop/production/'), formatBase('/shop/production/', '/shop/common/')];
    expect({ key, text, isOutline: isOutline(key, text) }).to.deep.equal({
      key: '/shop/production/.base.raftline-outline',
      text: '{"base":{"name":"../common/","type":"string"}}',
      isOutline: true,
    });
  });

  it('differs from the outline of a member whose name ends in .base', () => {
    expect(isBaseKey('/a/.base.raftline-outline')).to.equal(true);
    expect(isBaseKey('/a/url.base.raftline-outline')).to.equal(false);
  });

  for (const [layer, base] of [
    ['/shop/eu/production/', '/common/'],
    ['/production/', '/shop/eu/common/'],
    ['production/', 'common/'],
    ['production/', '/common/'],
    ['/production/', 'common/'],
  ] as const)
    it(`leads from ${layer} to ${base}`, () => {
      expect(parseBase(layer, formatBase(layer, base))).to.equal(base);
    });

  it('leads to the moved base in a moved tree', () => {
    const text = formatBase('/shop/production/', '/shop/common/');
    expect(parseBase('/old/store/production/', text)).to.equal('/old/store/common/');
  });

  it('names nothing once the base is dropped', () => {
    expect(formatBase('/a/', undefined)).to.equal('{}');
    expect(parseBase('/a/', '{}')).to.equal(undefined);
  });

  it('gives a chain of layers, lowest first, which ends at a cycle', () => {
    const store = storeWith({ '/c/': '/b/', '/b/': '/a/', '/x/': '/y/', '/y/': '/x/' });
    expect(chainOf('/c/', store)).to.deep.equal(['/a/', '/b/', '/c/']);
    expect(chainOf('/x/', store)).to.deep.equal(['/y/', '/x/']);
  });

  it('marks the layer of the keys below it', () => {
    const store = storeWith({ '/shop/production/': '/shop/common/' });
    expect(layerAround('/shop/production/db/host', store)).to.equal('/shop/production/');
    expect(layerAround('/shop/common/db/host', store)).to.equal(undefined);
  });
});
