import { execFile } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import type { connect } from '../../client/client.ts';
import { PACKAGE } from '../../src/wire/version.ts';
import { installPackages } from '../shared/npm.ts';
import { skip } from '../shared/skip.ts';

const run = promisify(execFile);
/** The pages and the type declarations would take most of the time, and no test uses them. */
const BUILD_SCRIPT = `import { build, PRODUCT } from './tools/build/build.mjs';
  await build(PRODUCT.filter(target => target !== 'page' && target !== 'console'));`;

/** The program and the client library of one version. */
export interface Build {
  readonly program: string;
  readonly connect: typeof connect;
}

/** Builds a commit of this repository in a new directory, with the packages of its own lock file. */
export async function buildRelease(test: Mocha.Context, commit: string, directory: string): Promise<Build> {
  const archive = join(directory, 'source.tar');
  mkdirSync(directory);
  const git = (...args: string[]) => run('git', args, { cwd: PACKAGE.directory });
  const shallow = await git('rev-parse', '--is-shallow-repository').catch(() => undefined);
  if (shallow?.stdout !== 'false\n') skip(test, 'needs a git clone with its whole history');
  await git('archive', '--output', archive, commit);
  await run('tar', ['-xf', archive], { cwd: directory });
  installPackages(test, directory, ['--ignore-scripts', '--include=dev']);
  await run(process.execPath, ['--input-type=module', '--eval', BUILD_SCRIPT], { cwd: directory });
  const library = await import(pathToFileURL(join(directory, 'dist/client/client.js')).href);
  return { program: join(directory, 'dist/raftline.cjs'), connect: library.connect };
}
