/* Reads the pages of `client.list` at one revision, so that a listing never has half of a transaction. */
import { prefixEnd } from '../../src/wire/key-order.ts';
import { successorOf } from '../../src/wire/key-ranges.ts';
import type { ClientContext } from '../context/context.ts';
import { ignoring } from '../errors.ts';
import type { ListOptions } from '../options.ts';
import type { Entry } from '../results.ts';

type Source = Pick<ClientContext, 'request' | 'clusterReplaced'>;
type Page = readonly (string | Entry)[];

/**
 * While nothing is written, each page is a plain `list`. The first one that comes from another revision is dropped, and
 * the rest is read from the history. Where that is impossible, the remaining pages show the present.
 */
export async function* listPages(
  source: Source,
  prefix: string,
  options: ListOptions,
): AsyncGenerator<Page, void, void> {
  const { timeout, signal, ...fields } = options;
  // The history has no directories.
  let mayReadHistory = fields.depth === undefined;
  let firstRev: number | undefined;
  let after: string | undefined;
  do {
    const page = await source.request('list', { prefix, ...fields, after }, { timeout, signal });
    firstRev ??= page.rev;
    if (after !== undefined && page.rev !== firstRev && mayReadHistory) {
      mayReadHistory = false;
      after = yield* pastPages(source, { prefix, after, rev: firstRev }, options);
    } else {
      yield page.entries ?? page.keys ?? [];
      after = page.next ?? undefined;
    }
  } while (after !== undefined);
}

/**
 * Yields the keys that follow `after`, as they were at `rev`. If the history ends first, returns the last key that was
 * read. Each request costs the node a pass over the history since `rev`, so it asks for a full reply, whatever `limit` is.
 */
async function* pastPages(
  { request, clusterReplaced }: Source,
  { prefix, after, rev }: { readonly prefix: string; readonly after: string; readonly rev: number },
  { values, read, timeout, signal }: ListOptions,
): AsyncGenerator<Page, string | undefined, void> {
  const fields = { to: prefixEnd(prefix) ?? '', rev, read, only: values ? undefined : ('keys' as const) };
  for (let lastKey = after; ;) {
    const page = await request('range', { key: successorOf(lastKey), ...fields }, { timeout, signal }).catch(
      ignoring('COMPACTED', 'FUTURE_REV', 'WRONG_STAGE', 'UNKNOWN_OP'),
    );
    if (page === undefined || page.omitsLeased || clusterReplaced.aborted) return lastKey;
    yield values ? page.entries : page.entries.map(({ key }) => key);
    if (!page.more) return undefined;
    lastKey = (page.entries.at(-1) as Entry).key;
  }
}
