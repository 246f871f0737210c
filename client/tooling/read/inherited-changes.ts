/*
 * Finds the changes in a layer's bases that reached its applications. A change is left out if the layer overrode that
 * value at the time. To reconstruct each past state, the changes are undone one revision at a time, newest first.
 */

import { baseKeyOf, chainOf, isBaseKey, parseBase } from '../../../config/document/base.ts';
import { directoriesOf, isOutline, outlineKeyOf } from '../../../config/document/outline.ts';
import { parentsOf } from '../../../config/document/paths.ts';
import { parsePlainJson } from '../../../config/document/tree.ts';
import { mergedMembersOf } from '../../../config/engine/environment.ts';
import type { Client } from '../../client.ts';
import { contextOfClient } from '../../config/target.ts';
import type { ClientContext } from '../../context/context.ts';
import { changePages } from '../../keys/history.ts';
import { baseOf, isSelected, type KeySelection } from '../../keys/key-selection.ts';
import { readState } from '../../keys/key-state.ts';
import type { ChangesOptions } from '../../options.ts';
import type { ChangesReply, HistoryEvent } from '../../results.ts';
import { explainingUnreadBase } from './environment.ts';

export interface InheritedChanges {
  /** Oldest first. A change of a base key is included unless the selection already covers that key. */
  readonly events: readonly HistoryEvent[];
  /** The first page of each present or former base, by its prefix. It says where the history of that base begins. */
  readonly bases: ReadonlyMap<string, ChangesReply>;
}

interface ChainHistory {
  /** The present keys of all layers. */
  readonly texts: Map<string, string>;
  readonly events: HistoryEvent[];
  readonly firstPages: Map<string, ChangesReply>;
}

/** `keys` selects some keys of `layer`. */
export async function readInheritedChanges(
  client: Client,
  layer: string,
  keys: KeySelection,
  options: ChangesOptions = {},
): Promise<InheritedChanges> {
  const { texts, events, firstPages } = await readChainHistory(
    contextOfClient(client),
    layer,
    baseOf(keys),
    options,
  );
  const seen = new Set<HistoryEvent>();
  const findSeen = (revision: readonly HistoryEvent[]) => {
    const chain = chainOf(layer, key => texts.get(key));
    const candidates = revision.filter(({ key }) => !isSelected(keys, key) && concerns(keys, chain, key));
    const winners = findWinners(
      chain,
      candidates.map(({ key }) => key),
      texts,
    );
    // Only an outline shows a change of a null or of a type.
    for (const event of candidates)
      if (winners.has(event.key) || isOutline(event.key, texts.get(event.key))) seen.add(event);
  };
  events.sort((a, b) => a.rev - b.rev);
  for (const revision of [...Map.groupBy(events, ({ rev }) => rev).values()].reverse()) {
    findSeen(revision);
    for (const { key, prev } of revision.toReversed())
      if (prev) texts.set(key, prev.value);
      else texts.delete(key);
    findSeen(revision);
  }
  firstPages.delete(layer);
  return { events: events.filter(event => seen.has(event)), bases: firstPages };
}

async function readChainHistory(
  context: ClientContext,
  layer: string,
  name: string,
  { since, from, ...options }: ChangesOptions,
): Promise<ChainHistory> {
  const history: ChainHistory = { texts: new Map(), events: [], firstPages: new Map() };
  const prefixes = new Set([layer]);
  for (const prefix of prefixes) {
    const { rev, entries } = await readState(context, { keys: prefix, base: prefix }, options).catch(
      explainingUnreadBase(prefix, layer, name),
    );
    for (const { key, value } of entries.values()) history.texts.set(key, value ?? '');
    const baseTexts = [history.texts.get(baseKeyOf(prefix))];
    for await (const page of changePages(context, { prefix }, { ...options, since, from })) {
      history.firstPages.getOrInsert(prefix, { ...page, changes: [] });
      for (const change of page.changes) {
        if (change.type === 'access' || change.rev > rev) continue;
        history.events.push(change);
        if (change.key === baseKeyOf(prefix)) baseTexts.push(change.prev?.value);
      }
    }
    for (const base of baseTexts.flatMap(text => parseBase(prefix, text) ?? [])) prefixes.add(base);
  }
  return history;
}

/** Whether a key of a layer in the chain names a base, or is at a selected path or above one. */
function concerns(keys: KeySelection, chain: readonly string[], key: string): boolean {
  const path = pathIn(chain, key);
  if (path === undefined) return false;
  const ownKey = chain.at(-1) + path;
  return isBaseKey(key) || isSelected(keys, ownKey) || baseOf(keys).startsWith(`${ownKey}/`);
}

function pathIn(chain: readonly string[], key: string): string | undefined {
  const layer = chain.findLast(prefix => key.startsWith(prefix));
  return layer === undefined ? undefined : key.slice(layer.length);
}

/** The keys whose values win the merge. Only the keys around the paths of `keys` are merged. */
function findWinners(
  chain: readonly string[],
  keys: readonly string[],
  texts: ReadonlyMap<string, string>,
): Set<string | undefined> {
  if (keys.length === 0) return new Set();
  const paths = keys.flatMap(key => pathIn(chain, key) ?? []);
  const around = new Set(
    paths.flatMap(path => [
      path,
      ...parentsOf(path),
      ...['', ...directoriesOf(`${path}/`)].map(outlineKeyOf),
    ]),
  );
  const stack = chain.map(prefix => {
    const stored = [...around].map(path => prefix + path).filter(key => texts.has(key));
    return { prefix, texts: new Map(stored.map(key => [key, texts.get(key) as string])) };
  });
  return new Set([...mergedMembersOf(stack, parsePlainJson).values()].map(({ key }) => key));
}
