/* The promises of "Recovery" in docs/design/guarantees.md, which the third run of a seed checks. */

export const RECOVERY = 'after a repair, an application works like one that has just started';
export const TURNS = 'after a repair, every contender gets its turn';
export const LASTING_CAMPAIGN = 'a denial does not end a call of lead that has once led';
export const MOVING_QUEUE = 'a blocked queue moves within two TTLs';
export const STEADY_REGISTRATION = 'a live instance keeps its key and its lease through an outage';
export const TIME_TO_STOP = 'aborted work has time to stop before its lock passes on';
export const EVICTION = 'a holder notices that its key is removed, even if its watch was refused';
