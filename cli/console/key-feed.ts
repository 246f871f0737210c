import { setMaxListeners } from 'node:events';
import type { Client } from '../../client/client.ts';
import { WITH_OUTLINES } from '../../client/context/outlines.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { sleep } from '../program/clock.ts';
import { pagesOf } from '../program/command-context.ts';
import type { KeyFeedEvent } from './api.ts';
import { readPermissions } from './permissions.ts';

/** Changes are collected for this long, so that a busy store does not redraw the page for every write. */
const FLUSH_INTERVAL_MS = 100;
/** The page learns that a watch is not current after this many flushes. An ordinary failover finishes sooner. */
const MAX_STALE_FLUSHES = 10;

/**
 * Sends the names of the readable keys, and then their changes, until `stop` is aborted. It also returns if a watch has
 * missed compacted events: the page then requests a new feed.
 */
export async function feedKeys(
  client: Client,
  send: (event: KeyFeedEvent) => Promise<void>,
  stop: AbortSignal,
): Promise<void> {
  const finished = new AbortController();
  const signal = AbortSignal.any([stop, finished.signal]);
  // Each readable prefix has a watch that listens to the signal, so disable Node's listener limit.
  setMaxListeners(0, signal);
  const listedRevs = new Map<string, number>();
  for (const prefix of (await readPermissions(client)).readable) {
    for await (const page of pagesOf({ client, signal }, 'list', 'after', { prefix, limit: LIMITS.list })) {
      // Later pages may be newer. Replaying their changes is harmless, since the last change of each key wins.
      if (!listedRevs.has(prefix)) listedRevs.set(prefix, page.rev);
      await send({ type: 'keys', keys: page.keys ?? [] });
    }
  }
  await send({ type: 'listed' });

  const pending = new Map<string, boolean>();
  const stalePrefixes = new Set<string>();
  const follow = async ([prefix, rev]: [string, number]) => {
    const onCurrent = (isCurrent: boolean) =>
      isCurrent ? stalePrefixes.delete(prefix) : stalePrefixes.add(prefix);
    for await (const update of client.watch(prefix, { from: rev + 1, onCurrent, signal, ...WITH_OUTLINES })) {
      if (update.type === 'reset') return;
      for (const { key, type } of update.events) pending.set(key, type === 'set');
    }
  };
  const flush = async () => {
    for (let staleFlushes = 0; ;) {
      await sleep(FLUSH_INTERVAL_MS, signal);
      signal.throwIfAborted();
      const changes = [...pending];
      pending.clear();
      if (changes.length > 0) await send({ type: 'changes', changes });
      const wasCurrent = staleFlushes < MAX_STALE_FLUSHES;
      staleFlushes = stalePrefixes.size === 0 ? 0 : staleFlushes + 1;
      const isCurrent = staleFlushes < MAX_STALE_FLUSHES;
      if (isCurrent !== wasCurrent) await send({ type: 'current', isCurrent });
    }
  };
  try {
    await Promise.race([flush(), ...[...listedRevs].map(follow)]);
  } finally {
    finished.abort();
  }
}
