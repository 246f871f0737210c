import { join } from 'node:path';
import Mocha from 'mocha';

/** A test: the path of its file in the project, and its title. */
export interface UnitTest {
  readonly file: string;
  readonly title: string;
}

/** Runs one test. Returns its error message if it fails. */
export async function runUnitTest({ file, title }: UnitTest): Promise<string | undefined> {
  process.env.RAFTLINE_TEST = 'all'; // a long test is declared only then
  // With a timeout, a slow machine would count as a kill. `TaskWorker` ends a test that hangs.
  const mocha = new Mocha({ fgrep: title, timeout: 0, reporter: Mocha.reporters.Base });
  mocha.addFile(join(import.meta.dirname, `../../${file}`));
  await mocha.loadFilesAsync();
  return new Promise((resolve, reject) => {
    let failureMessage: string | undefined;
    const runner = mocha.run(() => {
      if (runner.stats?.tests === 1) resolve(failureMessage);
      else reject(new Error(`${runner.stats?.tests} tests of ${file} are called "${title}", not 1`));
    });
    runner.on('fail', (_test, { message }: Error) => {
      failureMessage = message;
    });
  });
}
