// The licences that must ship with bundled libraries.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const NOTICES_FILE = 'THIRD-PARTY-NOTICES.txt';
export const NOTICES_BANNER = `/*! The licences of the bundled libraries are in ${NOTICES_FILE}. */`;

/**
 * Writes the licence of each package that has a file among the inputs of a bundle.
 * @param {string} root
 * @param {string[]} inputs relative to `root`
 * @param {string} outdir
 */
export function writeNotices(root, inputs, outdir) {
  const packages = inputs.flatMap(path => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []);
  const notices = [...new Set(packages)].sort().map(path => noticeOf(join(root, path)));
  writeFileSync(join(outdir, NOTICES_FILE), notices.join(`\n${'-'.repeat(80)}\n\n`));
}

/** @param {string} directory of a package */
function noticeOf(directory) {
  const { name, version } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const licence = readdirSync(directory).find(file => /^licen[cs]e/i.test(file));
  if (licence === undefined) throw new Error(`cannot bundle ${name}: it has no licence file`);
  return `${name} ${version}\n\n${readFileSync(join(directory, licence), 'utf8').trim()}\n`;
}
