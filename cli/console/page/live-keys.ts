import { useEffect, useState } from 'preact/hooks';
import { hasOutlineName } from '../../../config/document/listing.ts';
import { hasPrefix } from '../../../src/wire/binary-key.ts';
import type { Target } from '../api.ts';
import { KeyTree } from '../key-tree.ts';
import { type Query, sleep, useInterval } from './hooks.ts';
import { readKeyFeed } from './requests.ts';

const RETRY_INTERVAL_MS = 2_000;
const NOT_CURRENT_MESSAGE =
  'Changes are not arriving, because the node is unreachable or behind its cluster.';

/** Listeners get the keys that changed, or undefined if any key may have. */
const listeners = new Set<(keys: readonly string[] | undefined) => void>();

/** Reloads the queries that show one of these keys; by default, all of them. */
export function invalidate(keys?: readonly string[]): void {
  for (const listener of listeners) listener(keys);
}

/** Reloads a query when one of its targets changes, and until it succeeds. */
export function useLiveReload({ reload, error }: Query<unknown>, ...targets: readonly Target[]): void {
  useEffect(() => {
    const isShown = (key: string) =>
      targets.some(({ path, isPrefix }) => (isPrefix ? hasPrefix(key, path) : key === path));
    const listener = (keys: readonly string[] | undefined) => {
      if (keys?.some(isShown) ?? true) reload();
    };
    listeners.add(listener);
    return () => void listeners.delete(listener);
  }, [reload, JSON.stringify(targets)]);
  useInterval(reload, error === undefined ? undefined : RETRY_INTERVAL_MS);
}

export function prefixTargets(prefixes: readonly string[]): Target[] {
  return prefixes.map(path => ({ path, isPrefix: true }));
}

/** Reloads a costly query not on each change, but only when all keys are invalidated, as by a new policy. */
export function useFullReload(reload: () => void): void {
  useEffect(() => {
    const listener = (keys: readonly string[] | undefined) => keys === undefined && reload();
    listeners.add(listener);
    return () => void listeners.delete(listener);
  }, [reload]);
}

/**
 * The names of the readable keys other than outlines, kept current. A hidden tab closes its stream, because a browser
 * opens only six connections to a server.
 */
export function useLiveKeys(roots: readonly string[] | undefined, isVisible: boolean) {
  const [tree, setTree] = useState<KeyTree>();
  const [error, setError] = useState<string>();
  useEffect(() => {
    if (roots === undefined || !isVisible) return undefined;
    const controller = new AbortController();
    const follow = async () => {
      const pages: (readonly string[])[] = [];
      for await (const event of readKeyFeed(controller.signal)) {
        if (event.type === 'keys') pages.push(event.keys.filter(key => !hasOutlineName(key)));
        else if (event.type === 'error') setError(event.message);
        else if (event.type === 'current') setError(event.isCurrent ? undefined : NOT_CURRENT_MESSAGE);
        else if (event.type === 'listed') {
          setTree(new KeyTree(pages.splice(0).flat()));
          setError(undefined);
          invalidate();
        } else {
          setTree(last => last?.withChanges(event.changes.filter(([key]) => !hasOutlineName(key))));
          invalidate(event.changes.map(([key]) => key));
        }
      }
    };
    void (async () => {
      while (!controller.signal.aborted) {
        await follow().catch((failure: Error) => controller.signal.aborted || setError(failure.message));
        await sleep(RETRY_INTERVAL_MS);
      }
    })();
    return () => controller.abort();
  }, [JSON.stringify(roots), isVisible]);
  return { tree, error };
}
