import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { arePortsFree, randomFirstPort } from '../../../lab/cluster/ports.ts';
import { CLUSTER_STAGES, serverOf } from '../../../lab/servers/server-cluster.ts';
import { long } from '../../shared/long.ts';

const DIST = fileURLToPath(new URL('../../../', import.meta.url));
const MAIN = join(DIST, 'lab/servers/main.js');

const run = (args: readonly string[], input = '') =>
  spawnSync(process.execPath, args, { input, encoding: 'utf8', timeout: 50_000 });

long.describe('npm run cluster', () => {
  it('runs the servers, takes commands, and leaves no process or file behind', async () => {
    const commands = 'kill n2\nkill n2\nstart n2 n7\npause n1\ndance\nquit\n';
    const { status, stdout } = run(
      [MAIN, '6', '--nodes', '2', '--port', String(randomFirstPort())],
      commands,
    );
    expect(status).to.equal(0);
    expect(stdout).to.include('n2 is not running').and.include('there is no node n7');
    const ports = [...stdout.matchAll(/^n\d listening on 127\.0\.0\.1:(\d+)$/gm)].map(([, port]) =>
      Number(port),
    );
    expect(ports).to.have.length(3);
    expect(await arePortsFree(ports)).to.equal(true);
    const [, data = ''] = /files are in (\S+),/.exec(stdout) ?? [];
    expect([data !== '', existsSync(data)]).to.deep.equal([true, false]);
  });

  it('an invalid command line is explained, by the command and by a server', () => {
    const nodes = ['--nodes', 'n1=127.0.0.1:1'];
    for (const [args, message] of [
      [[MAIN, '9'], 'name one stage from 2 to 8'],
      [[MAIN, '6', '--nodes', 'many'], '--nodes must be from 1 to 9'],
      [[serverOf(6), '--id', 'n1', ...nodes], '--data needs one value'],
      [[serverOf(2), '--id', 'n2', ...nodes], '"n2" is not in --nodes'],
      [[serverOf(2), '--id', 'n1', ...nodes, '--voter', 'n1'], 'unknown argument --voter'],
    ] as const) {
      const { status, stderr } = run(args);
      expect([status, stderr.includes(message)], stderr).to.deep.equal([2, true]);
    }
  });
});

/** The compiled files that a program loads, which excludes imports of types. */
function loadedFiles(file: string, found = new Set<string>()): Set<string> {
  if (found.has(file)) return found;
  found.add(file);
  for (const [, path = ''] of readFileSync(file, 'utf8').matchAll(/\bfrom ['"](\.[^'"]+)['"]/g))
    loadedFiles(join(dirname(file), path), found);
  return found;
}

describe('the small servers', () => {
  it('none of them loads a part of the production node', () => {
    for (const stage of CLUSTER_STAGES) {
      const files = [...loadedFiles(serverOf(stage))].map(file => relative(DIST, file).replaceAll('\\', '/'));
      expect(files).to.include('src/kv/keyspace.js');
      const others = files.filter(
        file => !/^(stages\/\d|src\/(kv|raft|wire|text|collections|tuning)\/)/.test(file),
      );
      expect(others, `stage ${stage}`).to.deep.equal([]);
    }
  });
});
