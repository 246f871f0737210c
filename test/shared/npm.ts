import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { skip } from './skip.ts';

/** npm's messages for a network failure, as opposed to a fault of the package. */
const NETWORK_ERROR = /ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ECONNRESET|ENETUNREACH|ETIMEDOUT|ENOTCACHED|network/;
/** The npm flags that avoid unnecessary registry requests. */
export const NPM_INSTALL_FLAGS = ['--prefer-offline', '--no-audit', '--no-fund', '--fetch-retries=0'];

/** Runs `npm pack` without a build. npm 11 prints an array, and npm 12 an object with a member for each package. */
export function pack(directory: string, ...flags: string[]): { filename: string; files: string[] } {
  const args = ['pack', '--ignore-scripts', '--json', ...flags];
  const { status, stdout, stderr } = spawnSync('npm', args, { cwd: directory, encoding: 'utf8' });
  expect(status, stderr).to.equal(0);
  const [{ filename, files }] = Object.values(JSON.parse(stdout)) as [
    { filename: string; files: { path: string }[] },
  ];
  return { filename, files: files.map(({ path }) => path) };
}

/** Installs packages into a project, or skips the test if the registry is unreachable. */
export function installPackages(test: Mocha.Context, project: string, packages: readonly string[]): void {
  const args = ['install', ...NPM_INSTALL_FLAGS, ...packages];
  const { status, stderr } = spawnSync('npm', args, { cwd: project, encoding: 'utf8', timeout: 900_000 });
  if (status !== 0 && NETWORK_ERROR.test(stderr)) skip(test, 'needs the npm registry');
  expect(status, stderr).to.equal(0);
}
