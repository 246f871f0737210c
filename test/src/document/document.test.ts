import { expect } from 'chai';
import { Rng } from '../../../sim/core/rng.ts';
import { layerOf, READERS, read, treeOfMembers } from '../../../src/config/read.ts';
import { Document, expandValue } from '../../../src/document/document.ts';
import { flatten } from '../../../src/document/flatten.ts';
import { ANY_SHAPE, type JsonType, jsonTypeOf, type Shape, trimName } from '../../../src/document/shape.ts';
import { type ConfigMap, Literal, treeOf } from '../../../src/document/tree.ts';
import { isObject } from '../../../src/wire/json.ts';
import { long } from '../../shared/long.ts';

/** The shape of documents that have the types of an example. */
function shapeOfExample(example: unknown): Shape {
  if (example === null || example === undefined) return ANY_SHAPE;
  const members = new Map(isObject(example) ? Object.entries(example) : []);
  const names = new Map([...members.keys()].map(name => [trimName(name), name]));
  return {
    ...ANY_SHAPE,
    types: new Set([typeof example === 'number' ? 'number' : jsonTypeOf(example)]),
    declaredName: trimmedName => names.get(trimmedName),
    member: name => shapeOfExample(members.get(name)),
  };
}

function documentOf(keys: Record<string, string>, shape?: Shape, prefix = '/p/'): Document {
  const document = new Document(prefix, shape);
  for (const [key, text] of Object.entries(keys)) document.add(key, text);
  return document;
}

const jsonOf = (...args: Parameters<typeof documentOf>) => documentOf(...args).root.toJSON();
const flatOf = (value: object, shape?: Shape) => flatten([treeOf(value) as ConfigMap], shape);
const typed = (...types: JsonType[]): Shape => ({ ...ANY_SHAPE, types: new Set(types) });
const mapOf = (member: Shape): Shape => ({ ...typed('object'), member: () => member });

describe('the document of a prefix', () => {
  it('nests keys at their slashes, and reads a text as JSON if the shape allows its type', () => {
    const keys = { '/p/db/port': '50', '/p/db/hosts': '["a"]', '/p/zip': '007', '/p/quoted': '"a"' };
    const rest = { zip: '007', quoted: '"a"' };
    expect(jsonOf(keys)).to.deep.equal({ db: { port: 50, hosts: ['a'] }, ...rest });
    expect(jsonOf(keys, shapeOfExample({ db: { port: '', hosts: 0 } }))).to.deep.equal({
      db: { port: '50', hosts: '["a"]' },
      ...rest,
    });
    expect(jsonOf({ '/p/a': '1', '/p/b': '0.5' }, mapOf(typed('integer', 'string')))).to.deep.equal({
      a: 1,
      b: '0.5',
    });
  });

  it('keeps a slash in a name that is declared, or that fits in no other way', () => {
    const keys = { '/p/a/b': 'x' };
    expect(jsonOf(keys, shapeOfExample({ 'a/b': '' }))).to.deep.equal({ 'a/b': 'x' });
    expect(jsonOf(keys, shapeOfExample({ '/a': {} }))).to.deep.equal({ '/a': { b: 'x' } });
    expect(jsonOf(keys, mapOf(typed('string')))).to.deep.equal({ 'a/b': 'x' });
    expect(jsonOf(keys, shapeOfExample({ a: '' }))).to.deep.equal({ a: { b: 'x' } });
  });

  it('gives up on a path that has exponentially many splits', () => {
    const endless: Shape = { ...typed('object'), member: name => (name.endsWith('z') ? typed() : endless) };
    expect(documentOf({ [`/p/${'a/'.repeat(100)}z`]: '' }, endless).root.members).to.have.keys('a');
  });

  it('a value hides the keys below it, unless it is null or an empty object', () => {
    expect(
      ['{"port":1}', 'off', '{}', 'null'].map(text => jsonOf({ '/p/db': text, '/p/db/host': 'x' })),
    ).to.deep.equal([{ db: { port: 1 } }, { db: 'off' }, { db: { host: 'x' } }, { db: { host: 'x' } }]);
  });

  it('the whole document may be the value of the key that the prefix names', () => {
    for (const prefix of ['/p', '/p/']) {
      expect(jsonOf({ '/p': '{"a":1}' }, undefined, prefix)).to.deep.equal({ a: 1 });
      expect(jsonOf({ '/p/a': '1' }, undefined, prefix)).to.deep.equal({ a: 1 });
    }
  });

  it('__proto__ is a name like any other', () => {
    expect(JSON.stringify(jsonOf({ '/p/__proto__/a': '1' }))).to.equal('{"__proto__":{"a":1}}');
  });

  it('a JSON object covers the paths of its members', () => {
    expect([...expandValue('db', '{"main":{"port":1},"hosts":["a"]}')]).to.deep.equal([
      ['db/main/port', '1'],
      ['db/hosts', '["a"]'],
    ]);
    for (const text of ['{}', '[1]', '{"a":'])
      expect([...expandValue('db', text)]).to.deep.equal([['db', text]]);
  });
});

describe('the keys of a document', () => {
  const empties = { a: null, b: {}, c: { d: null } };

  it('a null and an empty object get a key only if the shape asks for one', () => {
    expect(flatOf(empties)).to.deep.include({ values: new Map(), omittedNulls: ['a', 'c/d'], misfits: [] });
    const stored = flatOf(empties, mapOf({ ...ANY_SHAPE, whenEmpty: () => 'store' }));
    expect(Object.fromEntries(stored.values)).to.deep.equal({ a: 'null', b: '{}', c: '{}' });
    const rejected = flatOf(empties, mapOf({ ...ANY_SHAPE, whenEmpty: () => 'reject' }));
    expect(rejected.misfits.map(({ path }) => path)).to.deep.equal(['a', 'b', 'c']);
  });

  it('a YAML name without a value is null where a null is expected, and an empty string elsewhere', () => {
    const valueWith = (shape: Shape) => flatten([new Map([['a', new Literal('')]])], shape).values.get('a');
    expect([ANY_SHAPE, typed('string'), typed('string', 'null')].map(mapOf).map(valueWith)).to.deep.equal([
      '',
      '',
      undefined,
    ]);
  });

  long.it('flattening the tree of any keys returns those keys', () => {
    const texts = ['', 'x', '1.10', ' 1', 'true', 'null', '{}', '{"a":1}', '[1,"ü"]', '[1.0]', '[ ]', '"a"'];
    const storing: Shape = { ...ANY_SHAPE, member: () => storing, whenEmpty: () => 'store' };
    const shapes = [ANY_SHAPE, storing, mapOf(typed('string')), shapeOfExample({ 'a/b': 1, '/b': {} })];
    for (let seed = 1; seed <= 300; seed += 1) {
      const rng = new Rng(seed);
      const segments = () => Array.from({ length: rng.between(0, 3) }, () => rng.pick(['a', 'b', '', '1']));
      const values = new Map(
        Array.from({ length: 6 }, () => [[rng.pick(['a', 'b']), ...segments()].join('/'), rng.pick(texts)]),
      );
      const shape = rng.pick(shapes);
      const entries = [...values].map(([path, value]) => ({ key: `/p/${path}`, value }));
      const tree = treeOfMembers(read([layerOf('/p/', entries, shape)], READERS.export).document());
      expect(flatten([tree], shape).values, `seed ${seed}`).to.deep.equal(values);
    }
  });
});

describe('the paths that a JSON value covers', () => {
  it('include its members even if some of their names cannot be keys', () => {
    for (const others of ['"/":"index"', '"":1', '"a/b":1,"a":{"b":2}'])
      expect([...expandValue('db', `{"password":"x",${others}}`).keys()]).to.include('db/password');
  });
});
