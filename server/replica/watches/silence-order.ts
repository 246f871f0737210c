import type { Watcher } from './watcher.ts';

/**
 * The watchers in the order of their last notifications, so that those which are due for a progress notification are
 * found without visiting the others. It is a list through the watchers, since each event moves all of its watchers.
 */
export class SilenceOrder {
  #first: Watcher | undefined;
  #last: Watcher | undefined;

  /** Adds a watcher, or moves it to the end. */
  markNotified(watcher: Watcher, now: number): void {
    if (watcher.state.is === 'closed') return;
    this.delete(watcher);
    const last = this.#last;
    // A delivery that spans several time slices passes the time at which it began.
    watcher.notifiedAt = Math.max(now, last?.notifiedAt ?? now);
    watcher.earlier = last;
    if (last === undefined) this.#first = watcher;
    else last.later = watcher;
    this.#last = watcher;
  }

  delete(watcher: Watcher): void {
    const { earlier, later } = watcher;
    if (earlier !== undefined) earlier.later = later;
    else if (this.#first === watcher) this.#first = later;
    if (later !== undefined) later.earlier = earlier;
    else if (this.#last === watcher) this.#last = earlier;
    watcher.earlier = undefined;
    watcher.later = undefined;
  }

  /** The watchers that have not been notified after this time. */
  silentSince(time: number): Watcher[] {
    const silent: Watcher[] = [];
    for (
      let watcher = this.#first;
      watcher !== undefined && watcher.notifiedAt <= time;
      watcher = watcher.later
    )
      silent.push(watcher);
    return silent;
  }
}
