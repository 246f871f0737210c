import { expect } from 'chai';
import { parseStoredJson } from '../../../cli/formats/json.ts';
import { Document, expandValue } from '../../../config/document/document.ts';
import { flatten } from '../../../config/document/flatten.ts';
import { jsonTextOf } from '../../../config/document/json-text.ts';
import {
  ANY_SHAPE,
  type JsonType,
  jsonTypeOf,
  type Shape,
  trimName,
} from '../../../config/document/shape.ts';
import { Literal } from '../../../config/document/tree.ts';
import {
  isOutline,
  layerOf,
  READERS,
  type ReadOptions,
  read,
  treeOfMembers,
} from '../../../config/engine/read.ts';
import { Rng } from '../../../sim/core/rng.ts';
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
  it('a YAML name without a value is the empty string only where the schema allows a string but no null', () => {
    const valueWith = (shape: Shape) =>
      flatten(new Map([['a', new Literal('')]]), mapOf(shape)).values.get('a');
    expect({
      unknown: valueWith(ANY_SHAPE),
      string: valueWith(typed('string')),
      nullable: valueWith(typed('string', 'null')),
    }).to.deep.equal({ unknown: undefined, string: '', nullable: undefined });
  });

  long.it('the export of any keys, saved or imported, gives the same keys and the same document', () => {
    const texts = ['', 'x', '1.10', ' 1', 'true', 'null', '{}', '{"a":1}', '[1,"ü"]', '[1.0]', '[ ]', '"a"'];
    const storing: Shape = { ...ANY_SHAPE, member: () => storing, whenEmpty: () => 'store' };
    const shapes = [ANY_SHAPE, storing, mapOf(typed('string')), shapeOfExample({ 'a/b': 1, '/b': {} })];
    for (let seed = 1; seed <= 300; seed += 1) {
      const rng = new Rng(seed);
      const shape = rng.pick(shapes);
      // A schema cannot tell a name with an empty segment from a member of its sibling.
      const names = shapes.indexOf(shape) < 2 ? ['a', 'b', '', '1'] : ['a', 'b', '1'];
      const segments = () => Array.from({ length: rng.between(0, 3) }, () => rng.pick(names));
      const values = new Map(
        Array.from({ length: 6 }, () => [[rng.pick(['a', 'b']), ...segments()].join('/'), rng.pick(texts)]),
      );
      const treeOfKeys = (texts: ReadonlyMap<string, string>, reader: ReadOptions) => {
        const entries = [...texts].map(([path, value]) => ({ key: `/p/${path}`, value }));
        return treeOfMembers(read([layerOf('/p/', entries, shape)], reader, parseStoredJson).document());
      };
      const exported = treeOfKeys(values, READERS.export);
      const destination = { stored: values, parseJson: parseStoredJson };
      const saved = flatten(exported, shape, { ...destination, editedAs: 'yaml', prunes: true }).values;
      expect(Object.fromEntries(saved), `saved, seed ${seed}`).to.deep.equal(Object.fromEntries(values));
      const imported = flatten(exported, shape, destination).values;
      const withoutOutlines = new Map([...imported].filter(([path, text]) => !isOutline(path, text)));
      expect(withoutOutlines, `imported, seed ${seed}`).to.deep.equal(values);
      // An outline below a value decides the name of that value too, in place of the schema.
      if (shape === shapes.at(-1)) continue;
      const [before, after] = [values, imported].map(texts =>
        JSON.parse(jsonTextOf(treeOfKeys(texts, READERS.render), '')),
      );
      expect(after, `rendered, seed ${seed}`).to.deep.equal(before);
    }
  });
});

describe('the paths that a JSON value covers', () => {
  it('include its members even if some of their names cannot be keys', () => {
    for (const others of ['"/":"index"', '"":1', '"a/b":1,"a":{"b":2}'])
      expect([...expandValue('db', `{"password":"x",${others}}`).keys()]).to.include('db/password');
  });
});
