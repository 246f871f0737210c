import type { RefusedCommand, TimeCommand } from '../state/command-levels.ts';
import type { Position } from '../raft/log.ts';
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import type { ClusterLevel } from './cluster-level.ts';
import type { ClusterTime } from './cluster-time.ts';
import type { ReplicaContext } from './context.ts';
import type { RefusedLoginReports } from './refused-logins.ts';

/**
 * Leases and keys that one entry of the log removes. It takes about 6 ms, and other
 * changes come between two such entries.
 */
const MAX_EXPIRIES_PER_ENTRY = 512;

type Context = Pick<ReplicaContext, 'core' | 'state' | 'store' | 'storage' | 'scheduleTurn'>;

/** The entries that a leader writes by itself: the time, a higher level of the cluster, and refused logins. */
export class LeaderEntries {
  readonly #context: Context;
  readonly #time: ClusterTime;
  readonly #level: ClusterLevel;
  readonly #refusedLogins: RefusedLoginReports;
  /** The last of these entries. The next one waits until it is applied. */
  #last: Position = { index: 0, term: 0 };

  constructor(context: Context, time: ClusterTime, level: ClusterLevel, refusedLogins: RefusedLoginReports) {
    this.#context = context;
    this.#time = time;
    this.#level = level;
    this.#refusedLogins = refusedLogins;
  }

  /** At the leader: writes the entry that is due, if there is one. */
  propose(): void {
    const { core, state, storage, scheduleTurn } = this.#context;
    const at = this.#time.due();
    const { index, term } = this.#last;
    const isOnItsWay = term === state.term && state.applied < index;
    if (isOnItsWay || storage.isFull) return;
    const upgrade = this.#time.canTell ? this.#level.raise() : undefined;
    const command = upgrade ?? (at === undefined ? this.#reportOfLogins() : this.#timeCommand(at));
    if (command === undefined) return;
    const first = core.propose([storage.encode(state.log.last.index + 1, state.term, command)]);
    this.#last = { index: first, term: state.term };
    scheduleTurn();
  }

  #reportOfLogins(): RefusedCommand | undefined {
    const report = this.#time.canTell && this.#context.state.hasQuorum ? this.#refusedLogins.due : undefined;
    const at = this.#time.now();
    return report && { ...report, at, ...this.#time.timeOfDay(at) };
  }

  #timeCommand(at: number): TimeCommand {
    const portion =
      this.#context.store.level < FEATURE_LEVEL.batchedExpiry ? {} : { most: MAX_EXPIRIES_PER_ENTRY };
    return { op: 'time', at, ...this.#time.timeOfDay(at), ...portion };
  }
}
