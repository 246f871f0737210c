import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { slow } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';

const root = join(import.meta.dirname, '../../../');

describe('a clone on Windows', () => {
  it('a checkout preserves line endings even if git is configured to convert them', function () {
    const directory = mkdtempSync(join(tmpdir(), 'raftline-line-ends-'));
    const git = (...args: string[]) =>
      spawnSync('git', ['-C', directory, '-c', 'core.autocrlf=true', ...args]);
    try {
      if (git('init').status !== 0) skip(this, 'needs git');
      cpSync(join(root, '.gitattributes'), join(directory, '.gitattributes'));
      const file = join(directory, 'chapter.ts');
      writeFileSync(file, 'one\ntwo\n');
      git('add', '.');
      rmSync(file);
      git('checkout', '--', '.');
      expect(readFileSync(file, 'utf8')).to.equal('one\ntwo\n');
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  slow.it('the error for a flag consumed by npm suggests a command that works in PowerShell', () => {
    const windows = 'data:text/javascript,Object.defineProperty(process,"platform",{value:"win32"})';
    const args = ['--import', windows, join(root, 'tools', 'build', 'raftline.mjs'), 'start'];
    const env = { ...process.env, npm_config_nodes: 'true' };
    const { stderr } = spawnSync(process.execPath, args, { env, encoding: 'utf8' });
    expect(stderr).to.include('npm start "--" --nodes');
  });

  it('the npm scripts do not need a Unix shell', () => {
    const { scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
    for (const [name, script] of Object.entries(scripts))
      expect(script, name).to.match(/^node tools\/build\/raftline\.mjs [a-z]+(?: --[a-z]+)*$/);
  });
});
