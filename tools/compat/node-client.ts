import { copyFileSync, cpSync, existsSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Certificate } from './servers.ts';
import { linesOf, Missing, type Trial } from './trial.ts';

/**
 * Elections depend on the order of events most, so their tests run this many times at raftline. On a busy machine, one may
 * fail at etcd, too.
 */
const ELECTIONS = 20;
/** Milliseconds that the whole suite may take. */
const TIMEOUT = 600_000;

/** What mocha writes with its reporter `json`. */
interface Results {
  readonly passes: readonly { readonly fullTitle: string }[];
  readonly failures: readonly { readonly fullTitle: string; readonly err: { readonly message?: string } }[];
}

/** The own tests of the Node client `etcd3`. Its package has no tests, so this needs a checkout. */
export const etcd3: Trial = {
  name: 'etcd3',
  about: 'the own tests of the Node client etcd3; needs --checkout',
  prepare({ checkout }) {
    const built = checkout === undefined ? undefined : resolve(checkout);
    if (
      built === undefined ||
      !['lib/test', 'node_modules/mocha'].every(path => existsSync(join(built, path)))
    )
      throw new Missing('a built checkout of the client library etcd3: name its folder with --checkout');
    return {
      wish: { isEncrypted: true },
      run: async ({ name, endpoints: [endpoint = ''], certificate }, directory) => {
        if (certificate === undefined) throw new Error('the tests of etcd3 need TLS');
        copyTests(built, directory, certificate);
        const runTests = async (...args: string[]): Promise<Results> => {
          const report = join(directory, 'report.json');
          const mocha = join(built, 'node_modules', 'mocha', 'bin', 'mocha.js');
          const reporter = ['--reporter', 'json', '--reporter-option', `output=${report}`];
          const env = { ETCD_ADDR: endpoint };
          const options = { cwd: directory, env, timeout: TIMEOUT, mayFail: true };
          await linesOf(process.execPath, [mocha, ...args, ...reporter], options);
          return JSON.parse(readFileSync(report, 'utf8'));
        };
        const { passes, failures } = await runTests();
        const found = new Map(passes.map(({ fullTitle }) => [fullTitle, 'passes']));
        for (const { fullTitle, err } of failures) found.set(fullTitle, `fails: ${err.message}`);

        const failed = new Map<string, number>();
        for (let round = 0; name === 'raftline' && round < ELECTIONS; round += 1) {
          const { failures: again } = await runTests('--grep', '^election');
          for (const { fullTitle } of again) failed.set(fullTitle, (failed.get(fullTitle) ?? 0) + 1);
        }
        return [
          ...[...found].map(([title, result]) => `${title}: ${result}`).sort(),
          ...[...failed].map(([title, times]) => `${title}: fails in ${times} of ${ELECTIONS} further runs`),
        ];
      },
    };
  },
};

/** Copies the built tests, so that they find the certificates of this server where they look for their own. */
function copyTests(checkout: string, directory: string, { cert, key, authority }: Certificate): void {
  for (const path of ['lib', 'proto', 'package.json', '.mocharc.js'])
    cpSync(join(checkout, path), join(directory, path), { recursive: true });
  symlinkSync(join(checkout, 'node_modules'), join(directory, 'node_modules'));
  const certificates = join(directory, 'src', 'test', 'certs');
  for (const folder of ['certs', 'private']) mkdirSync(join(certificates, folder), { recursive: true });
  copyFileSync(authority, join(certificates, 'certs', 'ca.crt'));
  copyFileSync(cert, join(certificates, 'certs', 'etcd0.localhost.crt'));
  copyFileSync(key, join(certificates, 'private', 'etcd0.localhost.key'));
}
