import {
  type BigIntStats,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmdirSync,
  rmSync,
  statSync,
} from 'node:fs';
import { dirname, join, sep } from 'node:path';
import { isArmoured } from '../../../config/engine/secrets.ts';
import { makeDirectory } from '../../../server/disk/file-system.ts';
import { decodeTextFile, encodingOf } from '../../../src/files/text-file.ts';
import { isBinaryKey } from '../../../src/wire/binary-key.ts';
import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import { RaftlineError } from '../../../src/wire/errors.ts';
import { LARGE_LIMITS } from '../../../src/wire/limits.ts';
import { stageIfChanged } from '../../files/atomic-file.ts';
import { isPublicFile } from '../../files/readable-file.ts';
import { UsageError } from '../../program/command-spec.ts';
import { quoteIfNeeded } from '../../program/output.ts';

/*
 * Maps keys to files and back. With the prefix `/app/`, the key `/app/db` is the file `db`, which contains exactly its
 * value. Keys and files that cannot be converted losslessly are rejected by name.
 */

/** The longest file name in bytes on most file systems. */
const MAX_FILE_NAME_BYTES = 255;
/** With `--bytes`. Such a file fits in a value even as a data URL. */
const MAX_BINARY_FILE_BYTES = 1_572_864;
const MAX_LISTED_PROBLEMS = 10;

/** A file with its relative path (separated by `/`), and its content or the reason why it cannot be imported. */
interface KeyFile {
  readonly path: string;
  readonly value: string | undefined;
  readonly fault?: string;
}

/** Metadata files of the macOS Finder and Windows Explorer. */
const OS_METADATA_FILES = /^(?:\.DS_Store|Thumbs\.db|\._.*)$/;

/**
 * All files under a directory, sorted by path. Skips `.git`, OS metadata files, and names that start with `..`, where
 * Kubernetes keeps the targets of the visible symlinks. Follows a link to a directory inside it. With `asBytes`, files
 * need not be text, and are not decoded.
 */
export function readKeyFiles(directory: string, asBytes: boolean): Generator<KeyFile> {
  const root = realpathSync(directory);

  /** `outer` has the real directories of the links that have led to `start`. */
  function* readBelow(start: string, outer: readonly string[]): Generator<KeyFile> {
    for (const path of listFilePaths(directory, start)) {
      const file = join(directory, path);
      const stats = statSync(file, { throwIfNoEntry: false });
      const unreadable = (fault: string): KeyFile => ({
        path,
        value: undefined,
        fault: `${quoteIfNeeded(file)} ${fault}`,
      });
      if (stats === undefined) yield unreadable('has a name that is not UTF-8, or is a broken link');
      else if (stats.isFile()) yield { path, ...readKeyFile(file, stats.size, asBytes) };
      else if (!stats.isDirectory()) yield unreadable('is not a file');
      else {
        const target = realpathSync(file);
        const parents = [...outer, realpathSync(dirname(file))];
        // A link that leaves the directory could lead to the whole disk.
        if (!isWithin(target, root)) yield unreadable('is a link to a directory outside the imported one');
        else if (parents.some(parent => isWithin(parent, target)))
          yield unreadable('is a link that forms a cycle');
        else yield* readBelow(path, parents);
      }
    }
  }

  return readBelow('', []);
}

function isWithin(path: string, directory: string): boolean {
  return join(path, sep).startsWith(join(directory, sep));
}

function readKeyFile(file: string, size: number, asBytes: boolean): Omit<KeyFile, 'path'> {
  const tooLarge = (limit: string) => ({
    value: undefined,
    fault: `${quoteIfNeeded(file)} exceeds the limit of ${limit}`,
  });
  if (asBytes) {
    return size > MAX_BINARY_FILE_BYTES
      ? tooLarge(`${MAX_BINARY_FILE_BYTES} bytes for a binary value`)
      : { value: encodeBinaryValue(readFileSync(file)) };
  }
  if (size > LARGE_LIMITS.value) return tooLarge(`${LARGE_LIMITS.value} bytes for a value`);
  const bytes = readFileSync(file);
  const notText = (reason: string) => ({ value: undefined, fault: `${reason}, or add --bytes` });
  if (encodingOf(bytes) !== 'utf-8')
    return notText(`${quoteIfNeeded(file)} is UTF-16; save the file as UTF-8`);
  try {
    decodeTextFile(bytes, quoteIfNeeded(file));
  } catch (error) {
    if (!(error instanceof RaftlineError)) throw error;
    return notText(error.message);
  }
  // Unlike the decoded text, this keeps a byte-order mark, so that an export reproduces the file.
  return { value: bytes.toString() };
}

/** Formats the first few problems, followed by a count of the rest. */
export function summariseProblems(problems: readonly string[]): string {
  const omittedCount = problems.length - MAX_LISTED_PROBLEMS;
  return (
    problems.slice(0, MAX_LISTED_PROBLEMS).join(', ') + (omittedCount > 0 ? `, and ${omittedCount} more` : '')
  );
}

/** A link counts as a file, wherever it leads. */
function listFilePaths(directory: string, path = ''): string[] {
  const entries = readdirSync(join(directory, path), { withFileTypes: true });
  return entries
    .filter(({ name }) => !isIgnoredName(name))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap(entry => {
      const relativePath = path === '' ? entry.name : `${path}/${entry.name}`;
      return entry.isDirectory() ? listFilePaths(directory, relativePath) : [relativePath];
    });
}

function isIgnoredName(name: string): boolean {
  return name === '.git' || name.startsWith('..') || OS_METADATA_FILES.test(name);
}

/** The numbers of files that were written, removed, or left. */
interface WriteCounts {
  readonly written: number;
  readonly unchanged: number;
  readonly removed: number;
  /** The number of files that have no corresponding key and were not pruned. */
  readonly left: number;
}

interface WriteOptions {
  /** The key of each file is this prefix plus its path. */
  readonly prefix: string;
  /** Whether to remove all other files. */
  readonly prune: boolean;
  /** Only their owner may read these files if they are new. One that everybody can read is refused. */
  readonly secretPaths: ReadonlySet<string>;
}

/**
 * Writes values to files by relative path. Each changed file is replaced atomically. If a key cannot be a file, or
 * everybody could read its secret, writes nothing and throws a UsageError.
 */
export function writeKeyDirectory(
  directory: string,
  values: ReadonlyMap<string, string | Buffer>,
  { prefix, prune, secretPaths }: WriteOptions,
): WriteCounts {
  const problems = findUnmappableKeys(values, prefix);
  if (problems.length > 0)
    throw new UsageError(
      `export: ${summariseProblems(problems)}. Nothing was written; export without --to writes JSON lines`,
    );
  makeDirectory(directory, 0o777);
  const paths = listFilePaths(directory);
  const hasSecret = (path: string) => secretPaths.has(path) && isRevealing(String(values.get(path)));
  rejectPublicFiles(paths.filter(hasSecret).map(path => join(directory, path)));
  // Before anything is pruned, since a link that is no key may lead to the files of keys.
  for (const path of paths) if (values.has(path)) existingFileAt(join(directory, path));
  const extraFiles = paths.filter(path => !values.has(path));
  if (prune && values.size === 0 && extraFiles.length > 0)
    throw new UsageError(
      `export: there are no keys, and --prune would remove all files in ${quoteIfNeeded(directory)}`,
    );
  if (prune) for (const path of extraFiles) removeFile(directory, path);
  let written = 0;
  const pathsByInode = new Map<bigint, string>();
  for (const [path, value] of values) {
    const file = join(directory, path);
    makeParentDirectories(directory, path);
    const existing = existingFileAt(file);
    const collidingPath = pathsByInode.get(existing?.ino ?? 0n);
    if (collidingPath !== undefined)
      throw new UsageError(
        `export: ${quoteIfNeeded(collidingPath)} and ${quoteIfNeeded(path)} are the same name on this disk: rename a key`,
      );
    const atomicFile = stageIfChanged(file, value, { isPrivate: secretPaths.has(path) });
    atomicFile?.commit({ isDurable: false });
    if (atomicFile !== undefined) written += 1;
    pathsByInode.set(lstatSync(file, { bigint: true }).ino, path);
  }
  const [removed, left] = prune ? [extraFiles.length, 0] : [0, extraFiles.length];
  return { written, unchanged: values.size - written, removed, left };
}

/** Throws a UsageError if something else has the place of a file. */
function existingFileAt(file: string): BigIntStats | undefined {
  const stats = lstatSync(file, { bigint: true, throwIfNoEntry: false });
  if (stats === undefined || stats.isFile()) return stats;
  throw new UsageError(
    `export: ${quoteIfNeeded(file)} is a directory or a link: remove it, or choose another directory`,
  );
}

function isRevealing(value: string): boolean {
  return value !== '' && !isArmoured(value);
}

function rejectPublicFiles(files: readonly string[]): void {
  const problems = files
    .filter(file => isPublicFile(lstatSync(file)))
    .map(file => `everybody could read the secret in ${quoteIfNeeded(file)}`);
  if (problems.length > 0)
    throw new UsageError(
      `export: ${summariseProblems(problems)}. Nothing was written; run chmod o-r on each such file`,
    );
}

/** Describes the keys that cannot be written as files, or would not survive a round trip through import. */
function findUnmappableKeys(values: ReadonlyMap<string, unknown>, prefix: string): string[] {
  const problems: string[] = [];
  for (const path of values.keys()) {
    const names = path.split('/');
    const name = names.find(segment => !isFileName(segment));
    if (name !== undefined)
      problems.push(
        `${quoteIfNeeded(prefix + path)} cannot be a file, because of its part ${quoteIfNeeded(name)}`,
      );
    for (let depth = 1; depth < names.length; depth += 1) {
      const ancestor = names.slice(0, depth).join('/');
      if (values.has(ancestor))
        problems.push(
          `${quoteIfNeeded(prefix + ancestor)} would be a file and also a directory, because of ${quoteIfNeeded(prefix + path)}`,
        );
    }
  }
  return problems;
}

/** Windows reserves device names such as `con`, and strips a trailing dot or space. */
const INVALID_WINDOWS_NAME =
  /[\0-\x1f<>:"\\|?*]|[. ]$|^(?:con|prn|aux|nul|com[\d¹²³]|lpt[\d¹²³])\s*(?:\.|$)/i;

export function isFileName(name: string, platform = process.platform): boolean {
  const isPlain = name !== '' && name !== '.' && !name.includes('\0') && !isBinaryKey(name);
  const isWindowsName = platform !== 'win32' || !INVALID_WINDOWS_NAME.test(name);
  return isPlain && isWindowsName && !isIgnoredName(name) && Buffer.byteLength(name) <= MAX_FILE_NAME_BYTES;
}

/** Creates a file's parent directories. Rejects a parent that is a symlink, which could lead outside `directory`. */
function makeParentDirectories(directory: string, path: string): void {
  const names = path.split('/').slice(0, -1);
  for (const [index] of names.entries()) {
    const ancestor = join(directory, ...names.slice(0, index + 1));
    const stats = lstatSync(ancestor, { throwIfNoEntry: false });
    if (stats === undefined) mkdirSync(ancestor);
    else if (!stats.isDirectory())
      throw new UsageError(
        `export: ${quoteIfNeeded(ancestor)} would have to be a directory: remove it, or export with --prune`,
      );
  }
}

/** Removes a file, and then the directories that have become empty. */
function removeFile(directory: string, path: string): void {
  rmSync(join(directory, path));
  const names = path.split('/').slice(0, -1);
  for (; names.length > 0; names.pop()) {
    const ancestor = join(directory, ...names);
    if (readdirSync(ancestor).length > 0) return;
    rmdirSync(ancestor);
  }
}
