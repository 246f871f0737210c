/*
 * A directory without any key is a slip if `apply` has written it, or a sibling with nearly its name. A write there misses
 * the environment and its encryption, and a reader starts on its defaults. What the user may not read is not checked.
 */

import { directoriesOf } from '../../config/document/outline.ts';
import { describeFindings, type Finding } from '../../config/engine/findings.ts';
import { editDistance } from '../../src/text/suggestions.ts';
import { excerpt } from '../../src/wire/text.ts';
import { inBackground } from '../connection/background.ts';
import type { ClientContext } from '../context/context.ts';
import { ignoring, localError } from '../errors.ts';
import { OPTIONAL_MARK } from '../views/layer-names.ts';
import { prefixOfRecord, recordDirectoryOf } from './layer-records.ts';

/** Shorter names, such as `eu` and `us`, are alike on purpose. */
const MIN_NAME_LETTERS = 4;
/** Bounds the cost of a write. A layer has two such names, so this covers over 100 siblings. */
const MAX_LISTED_RECORD_NAMES = 256;
/** With more directories, each read waits until the records show that it is needed. */
const MAX_PREFETCHED_DIRECTORIES = 16;

const ignoreUnreadable = ignoring('DENIED', 'BAD_REQUEST', 'TOO_LARGE', 'LIMIT_REACHED');

/** Checks the directories around some keys or prefixes. For a few of them, this takes one round trip. */
export async function findSlips(context: ClientContext, names: readonly string[]): Promise<Finding[]> {
  const directories = [...new Set(names.flatMap(name => directoriesOf(context.canonicalKey(name))))];
  const listings = new Listings(context);
  if (directories.length <= MAX_PREFETCHED_DIRECTORIES) listings.prefetch(directories);
  const slips = await Promise.all(
    directories.map(async (directory): Promise<Finding[]> => {
      const parent = parentOf(directory);
      if (parent === undefined) return [];
      const layers = (await Promise.all([parent, directory].map(one => listings.layersNear(one)))).flat();
      const nameOf = (prefix: string) => prefix.slice(parent.length, -1);
      const layer = layers.includes(directory)
        ? directory
        : layers.find(other => parentOf(other) === parent && isSlipFor(nameOf(directory), nameOf(other)));
      if (layer === undefined || !(await listings.isEmpty(directory))) return [];
      const keys = [directory];
      return [
        layer === directory ? { code: 'layer-emptied', keys } : { code: 'layer-misspelt', keys, layer },
      ];
    }),
  );
  return slips.flat();
}

/** For a writer of whole documents, which may well fill an emptied layer again. */
export async function findMisspellings(context: ClientContext, names: readonly string[]): Promise<Finding[]> {
  return (await findSlips(context, names)).filter(({ code }) => code === 'layer-misspelt');
}

/** For `settings`, which may start on its defaults, but not because of a slip. */
export async function rejectSlips(context: ClientContext, prefixes: readonly string[]): Promise<void> {
  // The settings are loaded, so an outage that begins now must not keep the application from starting.
  const [slip] = await inBackground(() => findSlips(context, prefixes)).catch(() => []);
  if (slip === undefined) return;
  const prefix = prefixes.find(name => context.canonicalKey(name).startsWith(slip.keys[0] as string));
  const advice =
    slip.code === 'layer-misspelt' ? `, or write ${excerpt(OPTIONAL_MARK + prefix)} if it may be empty` : '';
  throw localError('KEY_NOT_FOUND', `${describeFindings([slip], 'library')}${advice}`, { op: 'watch' });
}

/** Numbered names, such as `shard-1` and `shard-2`, are alike on purpose too. */
function isSlipFor(name: string, layerName: string): boolean {
  if ((name.match(/\p{L}/gu) ?? []).length < MIN_NAME_LETTERS || /\d/.test(name + layerName)) return false;
  const [given, meant] = [name.toLowerCase(), layerName.toLowerCase()];
  return meant.startsWith(given) || (given.length <= meant.length + 1 && editDistance(given, meant) <= 1);
}

/** Undefined for the two roots, `/` and the empty prefix. */
function parentOf(directory: string): string | undefined {
  return directory === '/' || directory === '' ? undefined : (directoriesOf(directory).at(-2) ?? '');
}

/** Undefined if the user may not read it. */
type Page = { readonly keys?: readonly string[]; readonly next: string | null } | undefined;

/** Sends each read once, and only on demand. */
class Listings {
  readonly #context: ClientContext;
  readonly #records = new Map<string, Promise<Page>>();
  readonly #firstKeys = new Map<string, Promise<Page>>();

  constructor(context: ClientContext) {
    this.#context = context;
  }

  /** A read that fails here fails again for whoever needs it. */
  prefetch(directories: readonly string[]): void {
    for (const directory of directories) {
      const parent = parentOf(directory);
      if (parent === undefined) continue;
      void Promise.allSettled([
        this.#listRecords(parent),
        this.#listRecords(directory),
        this.isEmpty(directory),
      ]);
    }
  }

  /** The applied layers among a directory and its children. */
  async layersNear(directory: string): Promise<string[]> {
    return (await this.#recordsIn(directory))?.keys?.flatMap(key => prefixOfRecord(key) ?? []) ?? [];
  }

  async isEmpty(directory: string): Promise<boolean> {
    const page = await this.#firstKeys.getOrInsertComputed(directory, prefix =>
      this.#context.request('list', { prefix, limit: 1 }).catch(ignoreUnreadable),
    );
    return page?.keys?.length === 0;
  }

  /** Reads nothing if the records of an outer directory show that there are none. */
  async #recordsIn(directory: string): Promise<Page> {
    const parent = parentOf(directory);
    const outer = parent === undefined ? undefined : await this.#recordsIn(parent);
    const start = recordDirectoryOf(directory);
    const hasNone = outer?.next === null && !outer.keys?.some(key => key.startsWith(start));
    return hasNone ? { keys: [], next: null } : this.#listRecords(directory);
  }

  #listRecords(directory: string): Promise<Page> {
    return this.#records.getOrInsertComputed(recordDirectoryOf(directory), prefix =>
      this.#context
        .request('list', { prefix, depth: 2, limit: MAX_LISTED_RECORD_NAMES })
        .catch(ignoreUnreadable),
    );
  }
}
