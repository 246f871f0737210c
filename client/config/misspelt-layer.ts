/*
 * Detects two slips: a directory has no keys although `apply` has written it, or an empty directory has nearly the name
 * of an applied layer, like `/shop/prod/` beside `/shop/production/`.
 *
 * A write to such a directory would miss the real layer and its encryption, and a reader would start on its defaults.
 * Keys that the user may not read are not checked.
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
/** Bounds the cost of a write. Each layer has two record keys, so this covers over 100 sibling layers. */
const MAX_LISTED_RECORD_NAMES = 256;
/**
 * Up to this many directories are read in parallel at once. Beyond that, only those that the records make suspect are
 * read.
 */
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

/** Finds only misspelt names. A command that writes whole documents may be meant to refill an emptied layer. */
export async function findMisspellings(context: ClientContext, names: readonly string[]): Promise<Finding[]> {
  return (await findSlips(context, names)).filter(({ code }) => code === 'layer-misspelt');
}

/** `settings` may start on its defaults if its prefixes are empty, but not if they are empty because of a slip. */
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

  /** Errors are ignored here. The promises are cached, so a later caller gets the error. */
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

  /** Skips the request if the listing of an outer directory shows that this directory has no records. */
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
