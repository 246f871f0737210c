import { expect } from 'chai';
import { changedPathsOf, Excerpts } from '../../../../client/tooling/apply/excerpts.ts';
import {
  diffMembers,
  flatMembersOf,
  type LayerTexts,
  mergedMembersOf,
  typedTextOf,
} from '../../../../client/tooling/apply/members.ts';
import { flatten } from '../../../../config/document/flatten.ts';
import { isOutline } from '../../../../config/document/outline.ts';
import { type ConfigMap, parsePlainJson, treeOf } from '../../../../config/document/tree.ts';
import { Rng } from '../../../../sim/core/rng.ts';
import { slow } from '../../../shared/long.ts';

type Document = Record<string, unknown>;

const NAMES = ['a', 'b', 'c', 'x/y', '/d', 'a.b'];
const LEAVES = [1, 2, '1', 'text', true, null, {}, [1]];
const SEEDS = 150;

function randomValue(rng: Rng, depth: number): unknown {
  return depth < 3 && rng.chance(0.4) ? randomDocument(rng, depth + 1) : rng.pick(LEAVES);
}

function randomDocument(rng: Rng, depth = 0): Document {
  return Object.fromEntries(
    NAMES.filter(() => rng.chance(0.35)).map(name => [name, randomValue(rng, depth)]),
  );
}

/** Adds, replaces or removes one member. */
function edited(rng: Rng, document: Document): Document {
  const name = rng.pick(NAMES);
  const { [name]: old, ...others } = document;
  if (old?.constructor === Object && rng.chance(0.7))
    return { ...document, [name]: edited(rng, old as Document) };
  return rng.chance(0.4) ? others : { ...document, [name]: randomValue(rng, 2) };
}

function layerOf(prefix: string, document: Document): LayerTexts {
  const { values } = flatten(treeOf(document) as ConfigMap);
  return { prefix, texts: new Map([...values].map(([path, text]) => [prefix + path, text])) };
}

function changesOf(before: readonly LayerTexts[], after: readonly LayerTexts[]): string[] {
  const changes = diffMembers(
    mergedMembersOf(before, parsePlainJson),
    mergedMembersOf(after, parsePlainJson),
  );
  return changes
    .map(({ path, before, after }) => `${path}: ${typedTextOf(before)} -> ${typedTextOf(after)}`)
    .sort();
}

/** For a run that replaces the document at `index` by `next`. */
function expectSameChanges(documents: readonly Document[], index: number, next: Document): void {
  const before = documents.map((document, at) => layerOf(`/${at}/`, document));
  const [old, changed] = [before[index] as LayerTexts, layerOf(`/${index}/`, next)];
  const after = before.with(index, changed);
  const membersOf = ({ prefix, texts }: LayerTexts) => flatMembersOf(prefix, texts, parsePlainJson);
  const changes = diffMembers(membersOf(old), membersOf(changed));
  const excerpts = new Excerpts(
    changedPathsOf(old.prefix, { before: old.texts, after: changed.texts }, changes),
  );
  const cut = (stack: readonly LayerTexts[]) => stack.map(layer => excerpts.of(layer));
  expect(changesOf(cut(before), cut(after)), JSON.stringify({ documents, index, next })).to.deep.equal(
    changesOf(before, after),
  );
}

describe('the excerpts of layers', () => {
  it('leave out the other members, also from the outlines', () => {
    const layer = layerOf('/app/', { db: { host: 'pg', port: 5432 }, debug: true });
    const { texts } = new Excerpts(['db/host']).of(layer);
    expect([...texts.keys()].filter(key => !isOutline(key, texts.get(key)))).to.deep.equal(['/app/db/host']);
    expect([...texts.values()].join()).not.to.match(/port|debug/);
  });

  it('have an override of a member that shares its path with another one', () => {
    expectSameChanges([{ a: 1 }, { '/a': 2 }], 0, { a: 1, '/a': 3 });
  });

  slow.it('have the same merged changes as the whole layers', () => {
    for (let seed = 0; seed < SEEDS; seed += 1) {
      const rng = new Rng(seed);
      const documents = [0, 1, 2].map(() => randomDocument(rng));
      const index = rng.below(documents.length);
      expectSameChanges(documents, index, edited(rng, documents[index] as Document));
    }
  });
});
