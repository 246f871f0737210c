import { spawnSync } from 'node:child_process';
import { expect } from 'chai';
import { skip } from './skip.ts';

/** npm's messages for a network failure, as opposed to a fault of the package. */
const NETWORK_ERROR = /ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ECONNRESET|ENETUNREACH|ETIMEDOUT|ENOTCACHED|network/;
/** The npm flags that avoid unnecessary registry requests. */
export const NPM_INSTALL_FLAGS = ['--prefer-offline', '--no-audit', '--no-fund', '--fetch-retries=0'];

/** Installs packages into a project, or skips the test if the registry is unreachable. */
export function installPackages(test: Mocha.Context, project: string, packages: readonly string[]): void {
  const args = ['install', ...NPM_INSTALL_FLAGS, ...packages];
  const { status, stderr } = spawnSync('npm', args, { cwd: project, encoding: 'utf8', timeout: 900_000 });
  if (status !== 0 && NETWORK_ERROR.test(stderr)) skip(test, 'needs the npm registry');
  expect(status, stderr).to.equal(0);
}
