import { type Platform, systemPlatform } from '../../src/ports/platform.ts';
import { DEFAULT_TIMING } from '../../src/raft/core.ts';

/** No other timer of a node has this interval, so it identifies Raft's. */
const TICK_MS = 40;
/** Makes the election timeout about ten minutes. */
const SLOWDOWN = 1_200;

/**
 * The timing of a node on real time, with which no leader is replaced because it had to wait for a CPU. The election
 * timeout is far longer than a test. While the cluster has no leader, Raft's ticks come faster by the same factor, so that
 * one is elected as soon as usual.
 */
export class PinnedLeader {
  readonly timing = {
    ...DEFAULT_TIMING,
    tick: TICK_MS,
    electionTicks: SLOWDOWN * DEFAULT_TIMING.electionTicks,
  };
  readonly platform: Platform;

  constructor(hasLeader: () => boolean) {
    const { clock } = systemPlatform;
    const tick = (callback: () => void) => {
      for (let count = hasLeader() ? 1 : SLOWDOWN; count > 0; count -= 1) callback();
    };
    const every: typeof clock.every = (milliseconds, callback) =>
      clock.every(milliseconds, milliseconds === TICK_MS ? () => tick(callback) : callback);
    this.platform = { ...systemPlatform, clock: { ...clock, every } };
  }

  /** A leader that stops waits some election timeouts for its successor, which may be stopping too. */
  release(): void {
    this.timing.electionTicks = DEFAULT_TIMING.electionTicks;
  }
}
