// Builds the targets that are out of date. Each records the modification times of its inputs in a stamp file.
import { execFileSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { bundleLibrary, bundleProgram, compileLibrary } from './compile.mjs';
import { buildConsole } from './console.mjs';
import { install, isInstalled } from './install.mjs';
import { takeLock } from './lock.mjs';
import { buildPage } from './page.mjs';
import { at, fail, filesIn, log, root, tool } from './shell.mjs';

/** @typedef {keyof typeof TARGETS} Target */
/** @typedef {Record<string, number>} Stamp */
/** @typedef {() => Promise<string[]>} Job Resolves with the inputs of its target. */
/** @typedef {(stamp: Stamp) => Job | undefined} Rule The job that brings a target up to date, if it needs one. */

/** The sources of the library's modules. */
const LIBRARY_DIRECTORIES = ['src', 'config', 'client'];
/** The inputs of every target. */
const SETTINGS = ['package.json', 'package-lock.json', 'tsconfig.json', ...filesIn('tools/build')];

const TARGETS = {
  library: asWhole(['client/client.js', 'client/testing.js'], () => compileLibrary(librarySources())),
  program: asWhole(
    ['raftline.cjs', 'keys.cjs', 'readers.cjs', 'client.cjs', 'serve.cjs', 'program.cjs', 'packages'],
    bundleProgram,
  ),
  page: asWhole(['page/index.html'], () => buildPage(root)),
  console: asWhole(['console/index.html'], () => buildConsole(root)),
  package: asWhole(['client/client.cjs', 'client/client.d.ts', 'raftline.1'], buildPackageFiles),
};

/** What `npm start` and `npx raftline` run, and what a program in the clone imports as `raftline`. @type {Target[]} */
export const PRODUCT = ['library', 'program', 'page', 'console'];

const mtime = (/** @type {string} */ file) => statSync(at(file), { throwIfNoEntry: false })?.mtimeMs ?? 0;
const librarySources = () => LIBRARY_DIRECTORIES.flatMap(filesIn).filter(file => file.endsWith('.ts'));

/**
 * Runs the job again if one of its inputs has changed, or one of these files is missing in dist.
 * @param {string[]} outputs
 * @param {Job} job
 * @returns {Rule}
 */
function asWhole(outputs, job) {
  return stamp => {
    const inputs = Object.keys(stamp);
    const isUnchanged = inputs.length > 0 && inputs.every(file => stamp[file] === mtime(file));
    return isUnchanged && outputs.every(file => existsSync(at('dist', file))) ? undefined : job;
  };
}

/**
 * What only an installed package uses: the library's declarations and bundles, and the man page.
 * @returns {Promise<string[]>}
 */
async function buildPackageFiles() {
  await tool('typescript/bin/tsc', '-p', 'tools/build/tsconfig.declarations.json');
  const handwritten = filesIn('client').filter(file => file.endsWith('.d.cts'));
  for (const file of handwritten) copyFileSync(at(file), at('dist', file));
  await bundleLibrary();
  writeFileSync(
    at('dist', 'raftline.1'),
    execFileSync(process.execPath, [at('dist', 'raftline.cjs'), '--man']),
  );
  // The man page comes from the program.
  return [...librarySources(), ...handwritten, ...Object.keys(readStamp('program'))];
}

const STAMPS = at('dist', '.built-targets');
const stampFileOf = (/** @type {Target} */ target) => `${STAMPS}/${target}.json`;

/** @param {Target} target @returns {Stamp} */
function readStamp(target) {
  try {
    const stamp = JSON.parse(readFileSync(stampFileOf(target), 'utf8'));
    return SETTINGS.every(file => stamp[file] === mtime(file)) ? stamp : {};
  } catch {
    return {};
  }
}

/** @param {Target} target @param {Job} job */
async function runJob(target, job) {
  log(`building the ${target}`);
  const startedAt = Date.now();
  const inputs = await job().catch(error => {
    // esbuild has printed its errors, with their lines.
    if (Array.isArray(error.errors)) fail(`cannot build the ${target}`);
    throw error;
  });
  // A file that was saved during the build is built again.
  const recorded = (/** @type {number} */ time) => (time >= startedAt && time <= Date.now() ? -1 : time);
  const stamp = Object.fromEntries([...SETTINGS, ...inputs].map(file => [file, recorded(mtime(file))]));
  mkdirSync(STAMPS, { recursive: true });
  writeFileSync(stampFileOf(target), JSON.stringify(stamp));
}

/**
 * Installs packages and builds the targets in order, if necessary. If several processes do this, all but one wait.
 * @param {Target[]} targets
 */
export async function build(targets, { isForced = false } = {}) {
  const jobOf = (/** @type {Target} */ target) => TARGETS[target](isForced ? {} : readStamp(target));
  if (isInstalled() && !targets.some(jobOf)) return;
  const release = await takeLock();
  if (!isInstalled()) await install();
  for (const target of targets) {
    const job = jobOf(target);
    if (job !== undefined) await runJob(target, job);
  }
  release();
}
