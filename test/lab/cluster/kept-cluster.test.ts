import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { randomFirstPort } from '../../../lab/cluster/ports.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM } from '../../shared/program.ts';
import { CLUSTER_MAIN } from '../servers/lab-terminal.ts';

const SMALL = [CLUSTER_MAIN, '4'];
const PRODUCTION = [PROGRAM, 'lab', '4'];

long.describe('the --data directory of a lab', () => {
  let scratch = '';
  let data = '';
  let port = '';

  beforeEach(() => {
    scratch = mkdtempSync(join(tmpdir(), 'raftline-kept-'));
    data = join(scratch, 'my data');
    port = String(randomFirstPort());
  });
  afterEach(() => rmSync(scratch, { recursive: true, force: true }));

  function run(lab: readonly string[], command: string, directory = data) {
    const args = [...lab, '--nodes', '1', '--port', port, '--data', directory];
    return spawnSync(process.execPath, args, {
      input: `${command}\nquit\n`,
      encoding: 'utf8',
      timeout: 50_000,
    });
  }
  const files = () => readdirSync(data, { recursive: true }).sort();

  for (const [title, owner, other, command] of [
    ['the small servers refuse that of production nodes', PRODUCTION, SMALL, 'npx raftline lab 4 --data'],
    ['production nodes refuse that of the small servers', SMALL, PRODUCTION, 'npm start 4 -- --data'],
  ] as const)
    it(`${title}, and name the command that opens it`, () => {
      run(owner, 'set /a kept');
      const before = files();
      const refused = run(other, 'get /a');
      expect(refused.stderr).to.include(`open it with ${command} '${data}'\n`);
      expect(refused.status).to.be.above(0);
      expect(files()).to.deep.equal(before);
      expect(run(owner, 'get /a').stdout).to.include('"value":"kept"');
    });

  it('each server opens its own files in a directory that has those of both', () => {
    const second = join(scratch, 'second');
    run(PRODUCTION, 'set /a production');
    run(SMALL, 'set /a small', second);
    cpSync(join(second, 'n1'), join(data, 'n1'), { recursive: true });
    expect(run(SMALL, 'get /a').stdout).to.include('"value":"small"');
    expect(run(PRODUCTION, 'get /a').stdout).to.include('"value":"production"');
  });
});
