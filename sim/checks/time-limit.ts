/*
 * The rule by which the checks judge time. The promised times hold for the default thresholds, since no user has others.
 * Tiny thresholds serve to reach rare code, and may pass only one write or expiry in each round of replication.
 */
import { DEFAULT_THRESHOLDS, THRESHOLDS, type Thresholds } from '../../src/tuning/thresholds.ts';

const TUNED_TIME_FACTOR = 10;
const NAMES = Object.keys(DEFAULT_THRESHOLDS) as (keyof Thresholds)[];

/** Without an argument, asks about the run that is under way. */
export function hasDefaultThresholds(thresholds: Partial<Thresholds> = THRESHOLDS): boolean {
  return NAMES.every(name => thresholds[name] === undefined || thresholds[name] === DEFAULT_THRESHOLDS[name]);
}

/** How long the run that is under way may take for something that the product does within `promisedMs`. */
export function timeLimitMs(promisedMs: number): number {
  return hasDefaultThresholds() ? promisedMs : TUNED_TIME_FACTOR * promisedMs;
}
