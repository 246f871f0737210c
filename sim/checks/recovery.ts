/* The promises of "Recovery" in docs/design/guarantees.md, which the third run of a seed checks. */

export const RECOVERY = 'after a repair, an application works like one that has just started';
export const TURNS = 'after a repair, every contender gets its turn';
export const MOVING_QUEUE = 'a blocked queue moves within two TTLs';
export const NO_FALSE_REMOVAL = 'a live instance that can renew its lease is never removed';
export const TIME_TO_STOP = 'aborted work has time to stop before its lock passes on';
