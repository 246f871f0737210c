import { expect } from 'chai';
import { describeUnprotected } from '../../../cli/review/lost-protection.ts';
import { shapeOfPrefix } from '../../../cli/review/schemas.ts';
import { EncryptedPrefixes } from '../../../client/encryption/encrypted-prefixes.ts';
import { PathPatterns } from '../../../config/document/path-patterns.ts';
import { shapeAt } from '../../../config/document/paths.ts';
import { policiesNear } from '../../../config/document/policy-index.ts';
import { isSensitive } from '../../../config/document/sensitive.ts';
import { parsePlainJson } from '../../../config/document/tree.ts';
import { type Goal, plan } from '../../../config/engine/plan.ts';
import { mayBeRefused } from '../../../config/engine/secrets.ts';

/** All texts of up to `length` of these characters. UTF-16 and code points order the last two differently. */
function textsOf(length: number): string[] {
  if (length === 0) return [''];
  return ['', ...['/', 'a', '\uffff', '😀'].flatMap(first => textsOf(length - 1).map(rest => first + rest))];
}

describe('the policies near a key', () => {
  it('are those that a scan finds, in the order of the list', () => {
    for (const step of [1, 2, 3, 5, 7]) {
      const prefixes = textsOf(3).filter((_, index) => index % step === step - 1);
      // In a namespace, several policies have one prefix.
      const policies = [...prefixes.toReversed(), '/', '/'].map((prefix, id) => ({ prefix, id }));
      for (const key of textsOf(4)) {
        const scanned = policies.filter(({ prefix }) => key.startsWith(prefix) || prefix.startsWith(key));
        expect(
          policiesNear(policies, key)
            .map(({ id }) => id)
            .join(),
          key,
        ).to.equal(scanned.map(({ id }) => id).join());
      }
    }
  });

  it('cannot miss a policy that is added to an indexed list', () => {
    const policies = textsOf(3).map(prefix => ({ prefix }));
    policiesNear(policies, '/');
    expect(() => policies.push({ prefix: '/new/' })).to.throw(TypeError);
  });

  it('give the longest encrypted prefix, also after more have become known', () => {
    const prefixes = new EncryptedPrefixes();
    prefixes.add(textsOf(3));
    expect(prefixes.prefixOf('/a/b/c')).to.equal('/a/');
    prefixes.add(['/a/b/']);
    expect(prefixes.prefixOf('/a/b/c')).to.equal('/a/b/');
  });
});

describe('the policies of other prefixes', () => {
  const settings = { sensitive: ['*token'], encrypt: ['*password'], pinned: ['port'], recipients: ['age1p'] };
  const valuesOf = (keys: readonly string[]) => new Map(keys.map(key => [key, { value: 'text' }]));
  const planning =
    (goalOf: (values: ReturnType<typeof valuesOf>) => Goal): Work =>
    (policies, keys) =>
      plan({ base: '/p/', entries: new Map(), policies }, goalOf(valuesOf(keys)));
  type Work = (policies: readonly { readonly prefix: string }[], keys: readonly string[]) => unknown;

  const WORK: Readonly<Record<string, Work>> = {
    masking: (policies, keys) => keys.map(key => isSensitive(policies, key, 'text')),
    'the check of bulk data': (policies, keys) => keys.map(key => mayBeRefused(policies, key, 'text')),
    'an import': planning(values => ({ kind: 'import', values, isExport: false, parseJson: parsePlainJson })),
    'a promotion': planning(values => ({
      kind: 'promote',
      values,
      selects: () => true,
      exclusion: new PathPatterns(),
    })),
    'the types of a document': (policies, keys) => {
      const schemas = policies.map(policy => Object.assign(policy, { schema: '{}', isStandard: true }));
      const shape = shapeOfPrefix(schemas, '/');
      return keys.map(key => shapeAt(key.slice(1), shape));
    },
    'the warning about lost protection': (policies, keys) =>
      describeUnprotected(
        { prefix: '/p/', policies },
        { prefix: '/q/', policies },
        keys.map(key => ({ key })),
      ),
  };

  async function countReads(work: Work, keyCount: number): Promise<number> {
    let reads = 0;
    const others = Array.from({ length: 20 }, (_, index) => ({
      ...settings,
      get prefix() {
        reads += 1;
        return `/other/${index}/`;
      },
    }));
    const own = { prefix: '/p/', ...settings };
    await work(
      [...others, own],
      Array.from({ length: keyCount }, (_, index) => `/p/${index}/secret`),
    );
    return reads;
  }

  for (const [name, work] of Object.entries(WORK))
    it(`are not read for each key by ${name}`, async () => {
      expect(await countReads(work, 10)).to.equal(await countReads(work, 1));
    });
});
