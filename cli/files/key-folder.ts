import { isUtf8 } from 'node:buffer';
import { lstatSync, mkdirSync, readdirSync, readFileSync, rmdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { makeDirectory } from '../../src/disk/file-system.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { decodeTextFile } from '../../src/wire/text-file.ts';
import { quoted } from '../program/output.ts';
import { UsageError } from '../program/verb.ts';
import { draftOf } from './files.ts';

/*
 * Keys as files in a folder, in both directions. With the prefix `/app/`, the key `/app/db` is the file `db`, and its value
 * is exactly the text of the file. Keys and files that cannot be converted without loss are refused by name.
 */

/** The longest file name in bytes on most file systems. */
const LONGEST_NAME = 255;
/** The most faults that an error lists. */
const MOST_NAMED = 10;

/** A file of a folder: its path within it, with `/` between names, and its text, or why it has none. */
interface FoundFile {
  readonly path: string;
  readonly value: string | undefined;
  readonly fault?: string;
}

/** Files that systems leave in every folder: of the Finder, of the Explorer, and those of macOS on other disks. */
const LEFT_BY_SYSTEMS = /^(?:\.DS_Store|Thumbs\.db|\._.*)$/;

/**
 * All files of a folder, sorted by path. Left out are `.git`, what systems leave in every folder, and names that begin
 * with `..`: there Kubernetes keeps the targets of the visible links.
 */
export function* filesIn(folder: string): Generator<FoundFile> {
  for (const path of pathsIn(folder)) {
    const file = join(folder, path);
    const what = statSync(file, { throwIfNoEntry: false });
    const refused = (fault: string): FoundFile => ({ path, value: undefined, fault });
    // A folder at this point is the target of a link, which may lead to the whole disk.
    if (what === undefined)
      yield refused(`${quoted(file)} has a name that is not UTF-8, or is a broken link`);
    else if (!what.isFile()) yield refused(`${quoted(file)} is not a file`);
    else {
      try {
        yield { path, value: readValue(file) };
      } catch (error) {
        if (!(error instanceof RaftlineError)) throw error;
        yield refused(error.message);
      }
    }
  }
}

/**
 * Reads the value that a file stands for. UTF-8 keeps its byte-order mark, so that an export gives the same bytes.
 * UTF-16 is converted, and loses it.
 */
function readValue(file: string): string {
  const bytes = readFileSync(file);
  const text = decodeTextFile(bytes, quoted(file));
  return isUtf8(bytes) ? bytes.toString() : text;
}

/** The first few faults as text, and the number of the others. */
export function namesOf(faults: readonly string[]): string {
  const more = faults.length - MOST_NAMED;
  return faults.slice(0, MOST_NAMED).join(', ') + (more > 0 ? `, and ${more} more` : '');
}

function pathsIn(folder: string, path = ''): string[] {
  const entries = readdirSync(join(folder, path), { withFileTypes: true });
  return entries
    .filter(({ name }) => !isLeftOut(name))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap(entry => {
      const within = path === '' ? entry.name : `${path}/${entry.name}`;
      return entry.isDirectory() ? pathsIn(folder, within) : [within];
    });
}

function isLeftOut(name: string): boolean {
  return name === '.git' || name.startsWith('..') || LEFT_BY_SYSTEMS.test(name);
}

/** The numbers of files that were written, removed, or left. */
interface Written {
  readonly written: number;
  readonly unchanged: number;
  readonly removed: number;
  /** Files without a key that are still there. */
  readonly left: number;
}

/**
 * Writes these values to the files of a folder, by path. The key of each is `prefix` and its path. Each file is replaced
 * atomically, and is left alone if it has the value already. With `prune`, all other files are removed. If a key cannot
 * be a file, writes nothing and throws a UsageError.
 */
export function writeFolder(
  folder: string,
  values: ReadonlyMap<string, string>,
  prefix: string,
  prune: boolean,
): Written {
  const faults = faultsOf(values, prefix);
  if (faults.length > 0)
    throw new UsageError(
      `export: ${namesOf(faults)}. Nothing was written; export without --to writes JSON lines`,
    );
  makeDirectory(folder, 0o777);
  const others = pathsIn(folder).filter(path => !values.has(path));
  if (prune && values.size === 0 && others.length > 0)
    throw new UsageError(
      `export: there are no keys, and --prune would remove all files in ${quoted(folder)}`,
    );
  if (prune) for (const path of others) removeFile(folder, path);
  let written = 0;
  const known = new Map<bigint, string>();
  for (const [path, value] of values) {
    const file = join(folder, path);
    makeFolders(folder, path);
    const before = lstatSync(file, { bigint: true, throwIfNoEntry: false });
    if (before !== undefined && !before.isFile())
      throw new UsageError(
        `export: ${quoted(file)} is a folder or a link: remove it, or name another folder`,
      );
    const other = known.get(before?.ino ?? 0n);
    if (other !== undefined)
      throw new UsageError(
        `export: ${quoted(other)} and ${quoted(path)} are the same name on this disk: rename a key`,
      );
    const draft = before !== undefined && hasText(file, value) ? undefined : draftOf(file, value);
    draft?.keep({ isDurable: false });
    if (draft !== undefined) written += 1;
    known.set(lstatSync(file, { bigint: true }).ino, path);
  }
  const [removed, left] = prune ? [others.length, 0] : [0, others.length];
  return { written, unchanged: values.size - written, removed, left };
}

/** Whether a file has this text, in whichever encoding. Such a file is left as it was saved. */
function hasText(file: string, text: string): boolean {
  try {
    return readValue(file) === text;
  } catch (error) {
    if (error instanceof RaftlineError) return false;
    throw error;
  }
}

/** Why some keys cannot be files, or would have another name or value when they are imported again. */
function faultsOf(values: ReadonlyMap<string, string>, prefix: string): string[] {
  const faults: string[] = [];
  for (const path of values.keys()) {
    const names = path.split('/');
    const name = names.find(one => !isFileName(one));
    if (name !== undefined)
      faults.push(`${quoted(prefix + path)} cannot be a file, because of its part ${quoted(name)}`);
    for (let depth = 1; depth < names.length; depth += 1) {
      const above = names.slice(0, depth).join('/');
      if (values.has(above))
        faults.push(
          `${quoted(prefix + above)} would be a file and also a folder, because of ${quoted(prefix + path)}`,
        );
    }
  }
  return faults;
}

/** What no name on Windows has. `con` and others are devices, and a point or a space at the end is removed. */
const NOT_ON_WINDOWS = /[\0-\x1f<>:"\\|?*]|[. ]$|^(?:con|prn|aux|nul|com[\d¹²³]|lpt[\d¹²³])\s*(?:\.|$)/i;

export function isFileName(name: string, platform = process.platform): boolean {
  const isPlain = name !== '' && name !== '.' && !name.includes('\0');
  const isWindowsName = platform !== 'win32' || !NOT_ON_WINDOWS.test(name);
  return isPlain && isWindowsName && !isLeftOut(name) && Buffer.byteLength(name) <= LONGEST_NAME;
}

/** Creates the folders for a file. None of them may be a link, which could lead out of the given folder. */
function makeFolders(folder: string, path: string): void {
  const names = path.split('/').slice(0, -1);
  for (const [at] of names.entries()) {
    const above = join(folder, ...names.slice(0, at + 1));
    const found = lstatSync(above, { throwIfNoEntry: false });
    if (found === undefined) mkdirSync(above);
    else if (!found.isDirectory())
      throw new UsageError(
        `export: ${quoted(above)} would have to be a folder: remove it, or export with --prune`,
      );
  }
}

/** Removes a file, and then the folders that have become empty. */
function removeFile(folder: string, path: string): void {
  rmSync(join(folder, path));
  const names = path.split('/').slice(0, -1);
  for (; names.length > 0; names.pop()) {
    const above = join(folder, ...names);
    if (readdirSync(above).length > 0) return;
    rmdirSync(above);
  }
}
