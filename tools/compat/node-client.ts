import { copyFileSync, cpSync, existsSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { type CompatCase, MissingDependencyError, runForLines } from './compat-case.ts';
import type { Certificate } from './servers.ts';

/**
 * The election tests are the most timing-sensitive, so they run this many times against raftline. On a busy machine, they can
 * also fail against etcd.
 */
const ELECTION_TEST_RUNS = 20;
const SUITE_TIMEOUT_MS = 600_000;

/** What mocha writes with its reporter `json`. */
interface MochaResults {
  readonly passes: readonly { readonly fullTitle: string }[];
  readonly failures: readonly { readonly fullTitle: string; readonly err: { readonly message?: string } }[];
}

/** The test suite of the Node.js client `etcd3`. Its package has no tests, so this needs a checkout. */
export const etcd3: CompatCase = {
  name: 'etcd3',
  description: 'the test suite of the Node.js client etcd3; needs --checkout',
  prepare({ checkout }) {
    const checkoutDir = checkout === undefined ? undefined : resolve(checkout);
    if (
      checkoutDir === undefined ||
      !['lib/test', 'node_modules/mocha'].every(path => existsSync(join(checkoutDir, path)))
    )
      throw new MissingDependencyError(
        'a built checkout of the client library etcd3: pass its directory with --checkout',
      );
    return {
      requirements: { isEncrypted: true },
      run: async ({ name, endpoints: [endpoint = ''], certificate }, directory) => {
        if (certificate === undefined) throw new Error('the tests of etcd3 need TLS');
        copyTests(checkoutDir, directory, certificate);
        const runTests = async (...args: string[]): Promise<MochaResults> => {
          const report = join(directory, 'report.json');
          const mocha = join(checkoutDir, 'node_modules', 'mocha', 'bin', 'mocha.js');
          const reporter = ['--reporter', 'json', '--reporter-option', `output=${report}`];
          const env = { ETCD_ADDR: endpoint };
          const options = { cwd: directory, env, timeout: SUITE_TIMEOUT_MS, mayFail: true };
          await runForLines(process.execPath, [mocha, ...args, ...reporter], options);
          return JSON.parse(readFileSync(report, 'utf8'));
        };
        const { passes, failures } = await runTests();
        const outcomes = new Map(passes.map(({ fullTitle }) => [fullTitle, 'passes']));
        for (const { fullTitle, err } of failures) outcomes.set(fullTitle, `fails: ${err.message}`);

        const failed = new Map<string, number>();
        for (let round = 0; name === 'raftline' && round < ELECTION_TEST_RUNS; round += 1) {
          const { failures: repeatFailures } = await runTests('--grep', '^election');
          for (const { fullTitle } of repeatFailures) failed.set(fullTitle, (failed.get(fullTitle) ?? 0) + 1);
        }
        return [
          ...[...outcomes].map(([title, result]) => `${title}: ${result}`).sort(),
          ...[...failed].map(
            ([title, times]) => `${title}: fails in ${times} of ${ELECTION_TEST_RUNS} further runs`,
          ),
        ];
      },
    };
  },
};

/** Copies the built tests, and puts this server's certificates where the tests expect them. */
function copyTests(checkout: string, directory: string, { cert, key, authority }: Certificate): void {
  for (const path of ['lib', 'proto', 'package.json', '.mocharc.js'])
    cpSync(join(checkout, path), join(directory, path), { recursive: true });
  symlinkSync(join(checkout, 'node_modules'), join(directory, 'node_modules'));
  const certificates = join(directory, 'src', 'test', 'certs');
  for (const subdirectory of ['certs', 'private'])
    mkdirSync(join(certificates, subdirectory), { recursive: true });
  copyFileSync(authority, join(certificates, 'certs', 'ca.crt'));
  copyFileSync(cert, join(certificates, 'certs', 'etcd0.localhost.crt'));
  copyFileSync(key, join(certificates, 'private', 'etcd0.localhost.key'));
}
