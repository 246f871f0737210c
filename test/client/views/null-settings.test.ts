import { expect } from 'chai';
import { SettingReader } from '../../../client/views/setting-reader.ts';
import { layerOf, READERS, read } from '../../../config/engine/read.ts';

type Texts = Record<string, string>;
const nullAt = (name: string, directory = ''): Texts => ({
  [`${directory}.raftline-outline`]: JSON.stringify({ [name]: 'null' }),
});

function readingOf(...layers: Texts[]) {
  const entriesOf = (prefix: string, texts: Texts) =>
    Object.entries(texts).map(([path, value]) => ({ key: prefix + path, value }));
  return read(
    layers.map((texts, index) => layerOf(`/${index}/`, entriesOf(`/${index}/`, texts))),
    READERS.settings,
  );
}

describe('a written null', () => {
  for (const [defaultValue, base] of [
    [1, '2'],
    [1, 'invalid'],
    ['text', 'base'],
    [true, 'false'],
    [['a'], '["b"]'],
    [{ a: 1 }, '{"a":2}'],
    [{}, '{"a":2}'],
    [null, '2'],
  ] as const)
    it(`over ${base} gives the default ${JSON.stringify(defaultValue)}, and does not satisfy required`, () => {
      const reading = readingOf({ x: base }, nullAt('x'));
      const reader = new SettingReader('x', defaultValue, undefined);
      reader.read(readingOf({ x: base }));
      const value = reader.read(reading);
      const required = new SettingReader('x', defaultValue, undefined, ['/1/']);
      required.read(reading);
      expect({
        value,
        problems: reader.problems,
        sources: reader.sources,
        isMissing: required.isMissing,
      }).to.deep.equal({
        value: defaultValue,
        problems: [],
        sources: [],
        isMissing: true,
      });
    });

  const base = { 'db/host': 'base', 'db/port': '2' };
  for (const [title, layers, expected] of [
    ['erases one property', [base, nullAt('host', 'db/')], { host: 'default', port: 2 }],
    [
      'erases one of a JSON object',
      [{ db: '{"host":"base","port":2}' }, nullAt('host', 'db/')],
      { host: 'default', port: 2 },
    ],
    [
      'leaves a later layer the defaults',
      [base, nullAt('db'), { 'db/port': '3' }],
      { host: 'default', port: 3 },
    ],
    [
      'takes the place of a later invalid value',
      [base, nullAt('port', 'db/'), { 'db/port': 'x' }],
      { host: 'base', port: 1 },
    ],
  ] as const)
    it(title, () => {
      const reader = new SettingReader('db', { host: 'default', port: 1 }, undefined);
      expect(reader.read(readingOf(...layers))).to.deep.equal(expected);
    });

  it('erases a setting whose name is a path below it', () => {
    const valueOver = (...layers: Texts[]) =>
      new SettingReader('db/host', 'default', undefined).read(readingOf(base, nullAt('db'), ...layers));
    expect({ erased: valueOver(), setAgain: valueOver({ 'db/host': 'top' }) }).to.deep.equal({
      erased: 'default',
      setAgain: 'top',
    });
  });

  it('counts also as the text that set writes, unless the setting is a string', () => {
    const settingOf = (defaultValue: unknown) =>
      new SettingReader('x', defaultValue, undefined).read(readingOf({ x: '2' }, { x: 'null' }));
    expect({ number: settingOf(1), string: settingOf('a') }).to.deep.equal({ number: 1, string: 'null' });
  });

  it('spares the reader the secret that it erases', () => {
    const ciphertext = '-----BEGIN AGE ENCRYPTED FILE-----\nYWdl\n-----END AGE ENCRYPTED FILE-----\n';
    const countSecrets = (...layers: Texts[]) =>
      new SettingReader('pin', 0, undefined).findSecrets(readingOf(...layers)).length;
    expect({
      alone: countSecrets({ pin: ciphertext }),
      erased: countSecrets({ pin: ciphertext }, nullAt('pin')),
    }).to.deep.equal({ alone: 1, erased: 0 });
  });
});
