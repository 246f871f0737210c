import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { isFileName } from '../../../cli/commands/import-export/key-directory.ts';
import { restoreLineEndings } from '../../../cli/commands/keys/edit.ts';
import { replaceFile } from '../../../cli/files/atomic-file.ts';
import { UsageError } from '../../../cli/program/command-spec.ts';
import {
  escapeNonAscii,
  findGitBashMangledArg,
  strippedQuotesHint,
  toSpawnSpec,
} from '../../../cli/program/windows.ts';
import { long } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';

describe('the command line on Windows', () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-'));
    // npm installs a shell script, a batch file and a script for PowerShell.
    for (const name of ['npm', 'npm.cmd', 'npm.ps1', 'node.exe', 'node.cmd'])
      writeFileSync(join(directory, name), '');
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  const start = (...args: string[]) => toSpawnSpec(args, `"/no/folder";${directory}`, 'win32');

  it('an executable is started directly, and a batch file through cmd', () => {
    expect(start('node', 'a b')).to.deep.equal({ file: join(directory, 'node.exe'), args: ['a b'] });
    expect(start('dir', '/b')).to.deep.equal({ file: 'dir', args: ['/b'] });
    for (const name of ['npm', 'npm.cmd', join(directory, 'npm')]) {
      const { args, windowsVerbatimArguments } = start(name, 'run', 'x');
      expect(args.at(-1)).to.equal(`"${join(directory, 'npm.cmd')} run x"`);
      expect(windowsVerbatimArguments).to.equal(true);
    }
    expect(toSpawnSpec(['npm.cmd'], directory, 'linux')).to.deep.equal({ file: 'npm.cmd', args: [] });
  });

  for (const [text, written] of [
    ['--port', '--port'],
    ['--port=80', '"--port=80"'],
    ['', '""'],
    ['a b', '"a b"'],
    ['a&calc', '"a&calc"'],
    ['"&calc', '"""&calc"'],
    ['\\"&calc', '"\\\\""&calc"'],
    ['C:\\a b\\', '"C:\\a b\\\\"'],
    ['%PATH%', '"%%cd:~,%PATH%%cd:~,%"'],
    ['!PATH!^', '"!PATH!^"'],
  ] as const)
    it(`a batch file gets the argument ${JSON.stringify(text)} unchanged`, () => {
      const name = join(directory, 'npm.cmd');
      expect(start('npm', text).args.at(-1)).to.equal(`"${name} ${written}"`);
    });

  it('on Windows, a batch file gets all arguments as they were given', function () {
    if (process.platform !== 'win32') skip(this, 'needs Windows');
    const script = `@"${process.execPath}" -p "JSON.stringify(process.argv.slice(1))" -- %*\r\n`;
    writeFileSync(join(directory, 'args.cmd'), script);
    const argv = ['a b', '', 'c"d', '"&echo x', 'a\\', 'a b\\', '\\"', '^&|<>()!', '--a=b', 'ü'];
    const { file, args, ...spawnOptions } = toSpawnSpec(['args', ...argv], directory);
    const { stdout } = spawnSync(file, args, { ...spawnOptions, encoding: 'utf8' });
    expect(JSON.parse(stdout)).to.deep.equal(argv);
  });

  it('a line break cannot start another command in a batch file', () => {
    expect(() => start('npm', 'a\ncalc')).to.throw('cannot take an argument that contains a line break');
    expect(start('node', 'a\nb').args).to.deep.equal(['a\nb']);
  });

  long.it('replacing a file that another program has open is retried until the file is closed', () => {
    const inUse = (code: string) => () => {
      throw Object.assign(new Error(code), { code });
    };
    const behaviours = [inUse('EBUSY'), inUse('EPERM'), () => {}];
    const rename = () => behaviours.shift()?.();
    replaceFile('draft', 'file', { rename, platform: 'win32' });
    expect(behaviours).to.have.length(0);
    const rejected = () => replaceFile('draft', 'file', { rename: inUse('EPERM'), platform: 'win32' });
    expect(rejected).to.throw(UsageError, 'another program has it open');
    expect(() => replaceFile('draft', 'file', { rename: inUse('EPERM'), platform: 'linux' })).to.throw(
      'EPERM',
    );
  });

  it('a key whose name Windows would change or treat as a device is not exported as a file', () => {
    for (const name of ['con', 'NUL.txt', 'com1', 'a.', 'a ', 'a:b', 'a\\b', 'a\tb', '..\\a']) {
      expect(isFileName(name, 'win32'), name).to.equal(false);
      if (!name.startsWith('..')) expect(isFileName(name, 'linux'), name).to.equal(true);
    }
    for (const name of ['.env', 'console', 'com', 'a b', 'ü'])
      expect(isFileName(name, 'win32'), name).to.equal(true);
  });

  it('a key that Git Bash has converted to a Windows path is detected, but a converted command path is accepted', () => {
    const env = { SHELL: 'C:\\Program Files\\Git\\usr\\bin\\bash.exe' };
    const key = 'C:/Program Files/Git/app/db';
    expect(findGitBashMangledArg(['get', key], env)).to.equal(key);
    for (const EXEPATH of ['C:\\Program Files\\Git', 'C:\\Program Files\\Git\\bin'])
      expect(findGitBashMangledArg(['get', key], { EXEPATH, SHELL: '/usr/bin/bash' })).to.equal(key);
    expect(findGitBashMangledArg(['import', 'C:/Program Files/x'], env)).to.equal(undefined);
    expect(findGitBashMangledArg(['import', 'a', `--prefix=${key}`], env)).to.equal(`--prefix=${key}`);
    expect(findGitBashMangledArg(['lock', 'a', '--', key], env)).to.equal(undefined);
    expect(findGitBashMangledArg(['get', key], { ...env, MSYS_NO_PATHCONV: '1' })).to.equal(undefined);
    expect(findGitBashMangledArg(['get', '/usr/bin/x'], { SHELL: '/usr/bin/bash' })).to.equal(undefined);
  });

  it('on Windows, the error for JSON without quotes hints that the shell stripped them', () => {
    for (const text of ['{a:1}', "'{then:[]}'", '{ a-b : x }']) {
      expect(strippedQuotesHint(text, 'win32'), text).to.include('write \\" for each');
      expect(strippedQuotesHint(text, 'linux')).to.equal('');
    }
    for (const text of ['{"a":1}', '{{ name }}', 'a:b', '{}'])
      expect(strippedQuotesHint(text, 'win32'), text).to.equal('');
  });

  it('JSON escaped to ASCII parses to the same value', () => {
    const json = JSON.stringify({ key: '/ü', value: 'a\t😀' });
    expect(escapeNonAscii(json)).to.match(/^[\x20-\x7e]+$/);
    expect(JSON.parse(escapeNonAscii(json))).to.deep.equal(JSON.parse(json));
  });

  it('a value keeps its original line endings when a Windows editor converts them', () => {
    expect(restoreLineEndings('a\r\nb\r\n', 'a\n', 'win32')).to.equal('a\nb\n');
    expect(restoreLineEndings('a\r\nb\r\n', 'a\r\n', 'win32')).to.equal('a\r\nb\r\n');
    expect(restoreLineEndings('a\r\nb\r\n', 'a\n', 'linux')).to.equal('a\r\nb\r\n');
  });
});
