/* The CLI of a release and the current one take turns to apply one repository. */
import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { Git } from '../cli/commands/apply/git.ts';
import { PROGRAM, type RunResult } from '../shared/program.ts';
import type { TestCluster } from '../shared/test-cluster.ts';

const PASSWORD = 'correct horse';
const PREFIXES = ['/app/', '/.raftline-apply/app/'];
const UP_TO_DATE = { status: 0, out: 'the store is up to date, and nothing was written\n', err: '' };

export async function expectSharedRecords(
  cluster: TestCluster,
  released: string,
  manifest: string,
): Promise<void> {
  const cwd = cluster.path('repository');
  const git = new Git();
  const admin = cluster.client();

  function apply(program: string, user: string, ...flags: string[]): Promise<RunResult> {
    const env = {
      PATH: process.env.PATH,
      RAFTLINE_ADDRESS: cluster.addresses.join(),
      RAFTLINE_USER: user,
      RAFTLINE_PASSWORD: PASSWORD,
    };
    return new Promise(resolve => {
      const child = execFile(process.execPath, [program, 'apply', ...flags], { cwd, env }, (_, out, err) =>
        resolve({ status: child.exitCode, out, err }),
      );
    });
  }

  async function deploy(size: number, ...command: Parameters<typeof apply>): Promise<void> {
    writeFileSync(join(cwd, 'app.yaml'), `size: ${size}\n`);
    git.run(cwd, 'add', '.');
    git.run(cwd, 'commit', '-m', `size ${size}`);
    expect(await apply(...command), `size ${size}`).to.include({ status: 0, err: '' });
  }

  await admin.request('set-role', { role: 'deployer', write: PREFIXES });
  await admin.request('set-role', { role: 'reviewer', read: PREFIXES });
  for (const user of ['deployer', 'reviewer'])
    await admin.request('set-user', { user, password: PASSWORD, roles: [user] });
  await admin.request('set-user', { user: 'root', password: PASSWORD, all: true });
  await admin.request('access', { on: true });
  mkdirSync(cwd);
  git.run(cwd, 'init');
  writeFileSync(join(cwd, 'raftline.yaml'), manifest);

  await deploy(1, PROGRAM, 'root', '--strict');
  // A reviewer cannot write, so these runs would fail if either version rewrote the other's record.
  expect(await apply(released, 'reviewer')).to.deep.equal(UP_TO_DATE);
  await deploy(2, released, 'deployer');
  expect(await apply(PROGRAM, 'reviewer')).to.deep.equal(UP_TO_DATE);
  await deploy(3, PROGRAM, 'deployer', '--strict');
  await cluster.client(cluster.ids, { user: 'root', password: PASSWORD }).set('/app/size', '9');
  expect((await apply(released, 'deployer')).err).to.include('/app/size was set in the store');
}
