import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Format } from '../../../../cli/commands/import-export/input-layout.ts';
import { openSource } from '../../../../cli/commands/import-export/key-sources.ts';
import { hasOutlineName } from '../../../../config/document/listing.ts';
import { long, slow } from '../../../shared/long.ts';

describe('detecting and reading the input of import', () => {
  let directory: string;
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
  });
  after(() => rmSync(directory, { recursive: true }));

  async function read(name: string, content: string | object, format?: Format) {
    const file = join(directory, name);
    writeFileSync(
      file,
      typeof content === 'string' || Buffer.isBuffer(content) ? content : JSON.stringify(content),
    );
    const source = await openSource(file, { prefix: '', format, documents: undefined });
    const keys: Record<string, string | undefined> = {};
    for await (const { key, value } of source.read()) if (!hasOutlineName(key)) keys[key] = value;
    await source.close();
    return { keys, warnings: [...source.warnings].join('\n') };
  }
  const keysOf = async (...args: Parameters<typeof read>) => (await read(...args)).keys;
  const rejectionOf = (...args: Parameters<typeof read>) =>
    read(...args).then(
      () => 'accepted',
      error => error.message,
    );

  it('a properties file that is not UTF-8 is read as Latin-1, unless it looks like another encoding', async () => {
    const latin1 = Buffer.from('greeting=Grüße', 'latin1');
    const { keys, warnings } = await read('a.properties', latin1);
    expect([keys, warnings.includes('ISO 8859-1')]).to.deep.equal([{ greeting: 'Grüße' }, true]);
    for (const content of ['greeting=Grüße', Buffer.from('\ufeffgreeting=Grüße', 'utf16le')])
      expect(await read('a.properties', content)).to.deep.equal({ keys, warnings: '' });
    for (const bytes of [Buffer.from('price=\x80', 'latin1'), Buffer.concat([Buffer.from('a=ü\n'), latin1])])
      expect(await rejectionOf('a.properties', bytes)).to.include('not UTF-8');
    expect(await rejectionOf('a.env', latin1)).to.include('not UTF-8');
  });

  it('JSON with comments is recognised, whatever the comments contain', async () => {
    for (const text of ['// shop\n{"a":1}', '/* shop */{"a":1}', '{ // 5" }\n"a":1,}', '{"a":1} // {"b":2}'])
      expect(await keysOf('appsettings.json', text), text).to.deep.equal({ a: '1' });
  });

  it('the output of export --base64 is not mistaken for a configuration file', async () => {
    const line = '{"key":"/a","base64":"AA=="}\n';
    for (const text of [line, line + line])
      expect(await rejectionOf('keys.ndjson', text), text).to.include('export without --base64');
  });

  it('an export with a comment or a trailing comma is not mistaken for a configuration file', async () => {
    for (const text of [
      '{"key":"/a","value":"1",}',
      '// old\n{"key":"/a","value":"1"}',
      '// old\n{"header":{"revision":2},"kvs":[]}',
    ]) {
      expect(await rejectionOf('keys.json', text), text).to.include('looks like an export');
      expect(Object.keys(await keysOf('keys.json', text, 'json'))).to.have.length(2);
    }
  });

  long.it('a file with several extensions is parsed in the format that matches its content', async () => {
    for (const [name, text, keys] of [
      ['.env.yaml', 'db:\n  host: a', { 'db/host': 'a' }],
      ['.env.yaml', 'A=1', { A: '1' }],
      ['.env.json', '{"db":{"host":"a"}}', { 'db/host': 'a' }],
      ['.env.properties', 'A="1"', { A: '1' }],
      ['.env.ini', '[db]\nhost=a', { 'db/host': 'a' }],
      ['web.env.sample', 'A=1', { A: '1' }],
      ['web.toml.converted', '{"a":1}', { a: '1' }],
      ['web.properties.converted', '{"a":1}', { a: '1' }],
      ['web.yaml.ndjson', '{"key":"/a","value":"1","mod":3}', { '/a': '1' }],
      ['web.yaml.example', '{a: 1}', { a: '1' }],
    ] as const)
      expect(await keysOf(name, text), name).to.deep.equal(keys);
  });

  slow.it('a valid .env file is read as one, whatever format its suffix names', async () => {
    for (const [name, text, keys] of [
      ['.env.toml', 'db.host="a"\nPORTS=[1, 2]', { 'db.host': 'a', PORTS: '[1, 2]' }],
      ['.env.yaml', 'A: null\nPORTS: [1, 2]', { A: 'null', PORTS: '[1, 2]' }],
      ['.env.toml', '[db]\nhost="a"', { 'db/host': 'a' }],
      ['.env.yaml', 'db: \n  host: a', { 'db/host': 'a' }],
      ['.env.yaml', 'TOKEN: |-\n  c2VjcmV0cw==', { TOKEN: 'c2VjcmV0cw==' }],
    ] as const)
      expect(await keysOf(name, text), text).to.deep.equal(keys);
    expect(await keysOf('.env.toml', 'db.host="a"', 'toml')).to.deep.equal({ 'db/host': 'a' });
    expect(await rejectionOf('.env.toml', '[db')).to.include('cannot be read as toml');
  });

  it('a backslash in a .env file is accepted if it neither continues a line nor corrupts a path', async () => {
    for (const [text, value] of [
      ['A=\\\nB=2', '\\'],
      ['  A=C:\\data\\\n  B=2', 'C:\\data\\'],
      ['A=C:\\data\\\n  # comment\nB=2', 'C:\\data\\'],
      ['A="\\e[1mone\\ntwo"\nB=2', '\\e[1mone\ntwo'],
      ['A="\\d+\\ntwo"\nB=2', '\\d+\ntwo'],
    ] as const)
      expect(await keysOf('.env', text), text).to.deep.equal({ A: value, B: '2' });
    for (const text of ['A=\\\n  b=2', 'A=\\\n-b=2'])
      expect(await rejectionOf('.env', text), text).to.include('line 1 ends with \\');
    expect(await rejectionOf('.env', 'A="lib\\new;app\\classes\\*"')).to.include('single quotes');
  });

  it('extra fields in an object with "key" and "value" are imported, reported or rejected, never dropped silently', async () => {
    const header = { key: 'Accept', value: 'text', retries: { max: 3 } };
    expect(await rejectionOf('a.json', header)).to.include('specify --format json');
    expect(await keysOf('a.json', header, 'json')).to.have.keys('key', 'value', 'retries/max');
    expect(await keysOf('a.json', header, 'raftline')).to.deep.equal({ Accept: 'text' });
    expect(await keysOf('a.json', { ...header, value: 1 })).to.have.keys('key', 'value', 'retries/max');
    for (const { keys, warnings } of [
      await read('a.ndjson', header),
      await read('a.json', { ...header, retries: 3 }),
      await read('a.json', { ...header, key: '/a' }),
    ]) {
      expect(Object.values(keys)).to.deep.equal(['text']);
      expect(warnings).to.include('ignored, such as retries');
    }
    const reply = { ok: true, rev: 1, key: 'a', value: '1', create: 1, mod: 1, version: 1 };
    expect(await read('a.json', reply)).to.deep.equal({ keys: { a: '1' }, warnings: '' });
  });

  const header = { cluster_id: 1, revision: 4 };
  const kvs = [{ key: btoa('/k'), value: btoa('v') }];

  it('the fields of an etcd response may be in any order', async () => {
    for (const response of [
      { kvs, header, count: 1 },
      { count: '1', kvs, more: false, header },
      { header, count: 1, kvs },
    ])
      for (const indent of [0, 2])
        expect(await read('etcd.json', JSON.stringify(response, null, indent))).to.deep.equal({
          keys: { '/k': 'v' },
          warnings: '',
        });
  });

  it('a configuration file with a list named "kvs" is not an etcd response', async () => {
    expect(await keysOf('a.json', { kvs })).to.have.keys('kvs');
    expect(await keysOf('a.json', { header: { title: 'a' }, kvs })).to.have.keys('header/title', 'kvs');
    expect(await rejectionOf('a.json', { a: 1 }, 'etcd')).to.include('has no "kvs" list');
  });

  long.it('a partial etcd response causes a warning, and truncated JSON causes an error', async () => {
    expect((await read('etcd.json', { header, kvs, more: true, count: 5 })).warnings).to.include(
      '1 of 5 keys',
    );
    expect((await read('etcd.json', { header, kvs, more: true })).warnings).to.include('the first 1 key');
    expect((await read('etcd.json', { header, count: 5 })).warnings).to.include('0 of 5 keys');
    expect(await rejectionOf('etcd.json', JSON.stringify({ header, kvs }).slice(0, -2))).to.include(
      'is not JSON',
    );
  });

  slow.it('a value that is not valid base64 is rejected in Consul and etcd exports', async () => {
    for (const value of ['redis://cache', 'two words', 'localhost', 'prodsvc', 'a=b=', 8080, {}]) {
      const message = 'line 1 has a "value" that is not base64';
      expect(await rejectionOf('a.json', [{ key: 'a', flags: 0, value }]), String(value)).to.include(message);
      expect(await rejectionOf('a.json', { header, kvs: [{ key: btoa('a'), value }] })).to.include(message);
    }
    for (const item of [{ key: '/app.db' }, { value: btoa('a') }])
      expect(await rejectionOf('a.json', { header, kvs: [item] })).to.include(
        'has a "key" that is not base64',
      );
  });

  it('base64 may be wrapped, unpadded or URL-safe', async () => {
    const text = '???>'.repeat(25);
    const wrapped = btoa(text).replace(/.{76}/, '$&\n');
    expect(await keysOf('a.json', [{ key: 'a', value: wrapped }])).to.deep.equal({ a: text });
    for (const value of [wrapped.replace('\n', ' '), wrapped.replace('\n', '\n\t')])
      expect(await keysOf('a.json', [{ key: 'a', flags: 0, value }])).to.deep.equal({ a: text });
    const value = Buffer.from(text).toString('base64url');
    expect(await keysOf('a.json', [{ key: 'a', value }], 'consul')).to.deep.equal({ a: text });
  });
});
