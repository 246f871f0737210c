import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { readKeyFiles, writeKeyDirectory } from '../../../../cli/commands/import-export/key-directory.ts';
import { encodeBinaryValue } from '../../../../src/wire/binary-value.ts';

describe('a directory of keys', () => {
  let root: string;
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'raftline-directory-'));
  });
  afterEach(() => rmSync(root, { recursive: true }));

  function create(files: Record<string, string | Buffer>, links: Record<string, string> = {}): void {
    for (const path of Object.keys({ ...files, ...links }))
      mkdirSync(dirname(join(root, path)), { recursive: true });
    for (const [path, content] of Object.entries(files)) writeFileSync(join(root, path), content);
    for (const [path, target] of Object.entries(links)) symlinkSync(target, join(root, path));
  }

  /** The value of each file, or its fault without the file's name. */
  const read = (name: string, asBytes = false) =>
    Object.fromEntries(
      Array.from(readKeyFiles(join(root, name), asBytes), ({ path, value, fault }) => [
        path,
        value ?? fault?.replace(/^\S+ /, ''),
      ]),
    );

  const exportTo = (name: string, values: Record<string, string>) =>
    writeKeyDirectory(join(root, name), new Map(Object.entries(values)), {
      prefix: '/',
      prune: true,
      secretPaths: new Set(),
    });

  it('may be a mounted ConfigMap with a subdirectory, also behind a link', () => {
    create(
      { 'map/..2027_01_05/port': '80', 'map/..2027_01_05/sites/eu/host': 'a' },
      {
        'map/..data': '..2027_01_05',
        'map/port': '..data/port',
        'map/sites': '..data/sites',
        current: 'map',
      },
    );
    for (const name of ['map', 'current'])
      expect(read(name), name).to.deep.equal({ port: '80', 'sites/eu/host': 'a' });
  });

  it('has the files of a directory under each link to it', () => {
    create({ 'app/v1/a': '1', 'app/v10/b': '2' }, { 'app/live': 'v10', 'app/v10/old': '../v1' });
    expect(read('app')).to.deep.equal({
      'live/b': '2',
      'live/old/a': '1',
      'v1/a': '1',
      'v10/b': '2',
      'v10/old/a': '1',
    });
  });

  it('refuses a link that forms a cycle, or leads to a directory outside', () => {
    create(
      { 'app-private/key': 'secret' },
      {
        'app/self': '.',
        'app/c/d/up': '..',
        'app/a/b': '../b',
        'app/b/a': '../a',
        'app/out': '../app-private',
        'app/parent': '..',
      },
    );
    const [cycle, outside] = [
      'is a link that forms a cycle',
      'is a link to a directory outside the imported one',
    ];
    expect(read('app')).to.deep.equal({
      self: cycle,
      'c/d/up': cycle,
      'a/b/a': cycle,
      'b/a/b': cycle,
      out: outside,
      parent: outside,
    });
  });

  it('is pruned without following a link', () => {
    create({ 'app/.git/kept': '', 'other/kept': '' }, { 'app/inner': '.git', 'app/outer': '../other' });
    expect(exportTo('app', { a: '1' })).to.include({ written: 1, removed: 2 });
    expect(readdirSync(root, { recursive: true })).to.have.members([
      'app',
      'app/.git',
      'app/.git/kept',
      'app/a',
      'other',
      'other/kept',
    ]);
  });

  it('is not pruned if a link has the place of a key', () => {
    create(
      { 'app/..data/a': '1', 'app/..data/sub/b': '2' },
      { 'app/a': '..data/a', 'app/sub': '..data/sub' },
    );
    expect(() => exportTo('app', { a: '1', 'sub/b': '2' })).to.throw('link');
    expect(read('app')).to.deep.equal({ a: '1', 'sub/b': '2' });
  });

  it('has UTF-16 only as bytes', () => {
    const little = Buffer.from('\ufeffgrün', 'utf16le');
    const files = {
      'app/little': little,
      'app/big': Buffer.from(little).swap16(),
      'app/unmarked': Buffer.from('on', 'utf16le'),
    };
    create(files);
    for (const [name, fault] of Object.entries(read('app')))
      expect(fault, name).to.match(/is UTF-16.*add --bytes$/);
    expect(Object.values(read('app', true))).to.have.members(Object.values(files).map(encodeBinaryValue));
  });

  it('gets the exact value in place of the same text in UTF-16', () => {
    create({ 'app/a': Buffer.from('\ufeffgrün', 'utf16le') });
    expect(exportTo('app', { a: 'grün' })).to.include({ written: 1 });
    expect(readFileSync(join(root, 'app/a'), 'utf8')).to.equal('grün');
  });
});
