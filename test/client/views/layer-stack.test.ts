import { expect } from 'chai';
import { parseLayers } from '../../../client/views/layer-names.ts';
import { LayerStack } from '../../../client/views/layer-stack.ts';
import { formatBase } from '../../../config/document/base.ts';

const BASES: Record<string, string> = {
  '/prod/': '/common/',
  '/staging/': '/common/',
  '/canary/': '/prod/',
  '/hen/': '/egg/',
  '/egg/': '/hen/',
};
const TEXTS: Record<string, string> = {
  ...Object.fromEntries(Object.entries(BASES).map(([layer, base]) => [layer, formatBase(layer, base)])),
  '/dropped/': '{}',
  '/garbled/': '/common/',
  '/unfinished/': '{"base":{"name":"../common","type":"string"}}',
};

function stackOf(names: string): LayerStack {
  const named = parseLayers(names.split(' '), prefix => prefix);
  return new LayerStack(named, layer => TEXTS[layer], { absoluteKey: key => key });
}

describe('the layers of a reader', () => {
  for (const [names, expected] of [
    ['/canary/', '/common/ /prod/ /canary/'],
    ['/common/ /canary/', '/common/ /prod/ /canary/'],
    ['/prod/ optional:/canary/ /local/', '/common/ /prod/ /canary/ /local/'],
    ['/prod/ /staging/', '/common/ /prod/ /staging/'],
    ['/local/ /common/ /other/ /prod/', '/local/ /common/ /other/ /prod/'],
    ['/local/ /dropped/', '/local/ /dropped/'],
    ['only:/canary/', '/canary/'],
    ['only:/prod/ /canary/', '/prod/ /canary/'],
    ['only:/prod/ /common/', '/prod/ /common/'],
    ['/local/ optional:only:/prod/ only:optional:/hen/', '/local/ /prod/ /hen/'],
  ] as const)
    it(`${names} are ${expected}`, () => {
      const { prefixes, problems } = stackOf(names);
      expect({ prefixes: prefixes.join(' '), problems }).to.deep.equal({ prefixes: expected, problems: [] });
    });

  for (const [names, problem] of [
    ['/prod/ /common/', '"/common/" is a base of "/prod/", but is named after it'],
    ['/canary/ /common/', '"/common/" is a base of "/canary/", but is named after it'],
    ['/common/ /prod/ /common/', '"/common/" is a base of "/prod/", but is named after it'],
    ['/local/ /prod/', 'the base "/common/" of "/prod/" may belong before or after "/local/"'],
    ['/staging/ /canary/', 'the base "/prod/" of "/canary/" may belong before or after "/staging/"'],
    ['/hen/', 'the bases form a cycle, "/hen/" over "/egg/" over "/hen/"'],
    ['/garbled/', '"/garbled/.base.raftline-outline" is damaged'],
    ['/unfinished/', '"/unfinished/.base.raftline-outline" is damaged'],
  ] as const)
    it(`${names} are unclear: ${problem}`, () => {
      expect(stackOf(names).problems[0]).to.include(problem);
    });
});
