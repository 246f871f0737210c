import type { Cached, Client, WatchOptions, WatchUpdate } from '../../client/client.ts';
import { currentPlatform } from '../../client/connection/platform.ts';
import { type DenialOptions, ON_DENIAL } from '../../client/views/denials.ts';
import { printError } from '../program/output.ts';

const POLL_INTERVAL_MS = 500;
/** The number of consecutive stale polls before a warning. An ordinary failover finishes sooner. */
const MAX_STALE_POLLS = 3;

/** While a denial is being retried, a cache reports it as `failure`, and a view as `denial`. */
interface Watched extends Pick<Cached, 'isCurrent' | 'stale' | 'ended'> {
  readonly failure?: Error | undefined;
  readonly denial?: Error | undefined;
  readonly isHeld?: boolean;
}

/**
 * Prints a warning each time a cache stops receiving changes for a while. The client retries such a watch forever, so
 * the command would otherwise look healthy. `subject` is the prefix of the message.
 */
export function warnWhenStale(cache: Watched, subject: string): void {
  // If the view started from a cache file, it has already warned that it is stale.
  let stalePolls = cache.stale?.isFromFile ? MAX_STALE_POLLS : 0;
  const timer = currentPlatform().clock.every(POLL_INTERVAL_MS, () => {
    // The client itself warns of a denial or a hold, and of its end.
    if ((cache.denial ?? cache.failure) !== undefined || cache.isHeld) return;
    if (cache.isCurrent && stalePolls >= MAX_STALE_POLLS) printError(`${subject}: receiving changes again`);
    stalePolls = cache.isCurrent ? 0 : stalePolls + 1;
    if (stalePolls === MAX_STALE_POLLS)
      printError(
        `${subject}: not receiving changes, because the cluster is unreachable or has lost the keys, its node is behind, the user is denied, or its watch quota is exhausted; retrying`,
      );
  });
  // Closing the client ends its caches, so the timer does not delay the exit.
  void cache.ended.then(() => timer.stop());
}

/** Like `client.watch`, with the same warnings. */
export async function* watchAndWarn(
  client: Client,
  prefix: string,
  options: WatchOptions,
  subject: string,
): AsyncGenerator<WatchUpdate, void, void> {
  const { promise: ended, resolve: onEnded } = Promise.withResolvers<void>();
  const watch = { isCurrent: true, stale: undefined, ended, denial: undefined as Error | undefined };
  warnWhenStale(watch, subject);
  const onCurrent = (isCurrent: boolean): void => {
    watch.isCurrent = isCurrent;
  };
  const denialOptions: DenialOptions = {
    [ON_DENIAL]: denial => {
      watch.denial = denial;
    },
  };
  try {
    yield* client.watch(prefix, { ...options, ...denialOptions, onCurrent });
  } finally {
    onEnded();
  }
}
