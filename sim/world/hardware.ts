import { Rng } from '../core/rng.ts';
import { MS } from './event-loop.ts';

const SLOW_SEED_SHARE = 0.15;
/** The limits of "Availability" in docs/design/guarantees.md: an fsync of 2 s, and a round trip of 120 ms. */
const SLOW_FSYNCS_MS = [100, 600, 1_300, 2_000];
const SLOW_LINK_DELAYS_MS = [0, 15, 60];
/** The machines that join later repeat the first ones. */
const MACHINE_COUNT = 7;
/** Gives these choices a random stream of their own, so that they leave the other choices of a seed as they are. */
const STREAM_OFFSET = 2 ** 45;

/** Disks and links that are slow for a whole run. They are not faults: nothing repairs them. */
export interface SlowHardware {
  /** What each machine's disk adds to every fsync, in the order in which the machines are created. */
  readonly fsyncsUs: readonly number[];
  /** What the network adds to every message between two nodes. */
  readonly linkDelayUs: number;
}

/** Undefined for most seeds, whose machines are fast. */
export function chooseSlowHardware(seed: number): SlowHardware | undefined {
  const rng = new Rng(seed + STREAM_OFFSET);
  if (!rng.chance(SLOW_SEED_SHARE)) return undefined;
  const fsyncUs = rng.pick(SLOW_FSYNCS_MS) * MS;
  const slowShare = rng.pick([0.4, 0.7, 1]);
  return {
    fsyncsUs: Array.from({ length: MACHINE_COUNT }, () => (rng.chance(slowShare) ? fsyncUs : 0)),
    linkDelayUs: rng.pick(SLOW_LINK_DELAYS_MS) * MS,
  };
}

/** About how long one round of replication takes: a round trip, and the slowest fsync. */
export function replicationRoundMs({ fsyncsUs, linkDelayUs }: SlowHardware): number {
  return (Math.max(...fsyncsUs) + 2 * linkDelayUs) / MS;
}
