import type { Entry } from '../results.ts';
import type { SavedSection } from './cache-file.ts';
import { idOfTarget, type WatchTarget } from './watch.ts';

/** Returns the entries of a key or prefix; undefined if the view has not loaded them. */
export type EntryLookup = (target: WatchTarget) => ReadonlyMap<string, Entry> | undefined;

/** Looks up the entries of a cache file. `reveal` may decrypt them. */
export function lookupIn(sections: readonly SavedSection[], reveal = (entry: Entry) => entry): EntryLookup {
  const entriesById = new Map(
    sections.map(({ target, entries }) => [
      idOfTarget(target),
      new Map(entries.map(entry => [entry.key, reveal(entry)])),
    ]),
  );
  return target => entriesById.get(idOfTarget(target));
}

/** Calls a reader, and records what it looks up, by id. */
export function traceLookups<Result>(
  reader: (entriesOf: EntryLookup) => Result,
  entriesOf: EntryLookup,
): { result: Result; targets: ReadonlyMap<string, WatchTarget> } {
  const targets = new Map<string, WatchTarget>();
  const result = reader(target => {
    targets.set(idOfTarget(target), target);
    return entriesOf(target);
  });
  return { result, targets };
}
