import type { Position } from '../../../src/raft/log.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import type {
  Command,
  FailedLoginsCommand,
  TimeCommand,
  TokenKeyCommand,
} from '../../state/command-levels.ts';
import type { ClusterFeatureLevel } from '../cluster/cluster-level.ts';
import { isInFlight, NO_ENTRY } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { ClusterTime } from '../leases/cluster-time.ts';
import type { Renewals } from '../leases/renewals.ts';
import type { FailedLoginReports } from './failed-logins.ts';

type Context = Pick<ReplicaContext, 'core' | 'state' | 'store' | 'storage' | 'scheduleReadyCycle'>;

/** Proposes the entries that no client asked for: cluster time, lease extensions, upgrades, failed logins and the token key. */
export class LeaderEntries {
  readonly #context: Context;
  readonly #time: ClusterTime;
  readonly #featureLevel: ClusterFeatureLevel;
  readonly #failedLogins: FailedLoginReports;
  readonly #renewals: Renewals;
  readonly #newTokenKey: (() => string) | undefined;
  /** The last entry proposed here. Within a term, no further entry is proposed until this one is applied. */
  #lastProposed: Position = NO_ENTRY;

  constructor(
    context: Context,
    time: ClusterTime,
    featureLevel: ClusterFeatureLevel,
    failedLogins: FailedLoginReports,
    renewals: Renewals,
    newTokenKey?: () => string,
  ) {
    this.#newTokenKey = newTokenKey;
    this.#context = context;
    this.#time = time;
    this.#featureLevel = featureLevel;
    this.#failedLogins = failedLogins;
    this.#renewals = renewals;
  }

  /** Leader only: proposes the entries that are due, if any. */
  propose(): void {
    const { state, storage } = this.#context;
    const clusterTime = this.#time.dueTime(this.#renewals.openCount);
    if (!this.#time.canPropose || isInFlight(state, this.#lastProposed) || storage.isFull) return;
    const command =
      this.#startCommand() ??
      this.#featureLevel.proposeUpgrade() ??
      this.#tokenKeyCommand() ??
      this.#timeCommand(clusterTime) ??
      this.#failedLoginsCommand();
    if (command !== undefined) this.#append(command);
    for (const extension of this.#renewals.takeDueExtensions()) this.#append(extension);
  }

  #append(command: Command): void {
    const { core, state, storage, scheduleReadyCycle } = this.#context;
    const proposedIndex = core.propose([storage.encode(state.log.last.index + 1, state.term, command)]);
    this.#lastProposed = { index: proposedIndex, term: state.term };
    this.#renewals.onProposed(command, proposedIndex);
    scheduleReadyCycle();
  }

  /** The first entry of a restored or recovered cluster gives it the date (see `startNewCluster`). */
  #startCommand(): TimeCommand | undefined {
    return this.#context.store.isUnstarted ? this.#timeCommand(this.#time.now()) : undefined;
  }

  #tokenKeyCommand(): TokenKeyCommand | undefined {
    const { access, tokenKey } = this.#context.store;
    const isMissing = access.isOn && tokenKey === undefined;
    if (!isMissing || this.#newTokenKey === undefined) return undefined;
    const clusterTime = this.#time.now();
    return {
      op: 'token-key',
      key: this.#newTokenKey(),
      at: clusterTime,
      ...this.#takeTimeOfDay(clusterTime),
    };
  }

  #failedLoginsCommand(): FailedLoginsCommand | undefined {
    const report = this.#context.state.hasQuorum ? this.#failedLogins.takeDueCommand() : undefined;
    const clusterTime = this.#time.now();
    return report && { ...report, at: clusterTime, ...this.#takeTimeOfDay(clusterTime) };
  }

  #timeCommand(dueTime: number | undefined): TimeCommand | undefined {
    const renewed = this.#renewals.dueRenewals();
    if (dueTime === undefined && renewed.length === 0) return undefined;
    const clusterTime = dueTime ?? this.#time.now();
    this.#time.onTimeEntryProposed();
    return {
      op: 'time',
      at: clusterTime,
      ...this.#takeTimeOfDay(clusterTime),
      most: THRESHOLDS.expiriesPerEntry,
      ...(renewed.length > 0 && { renewed }),
    };
  }

  /** The timestamp for an entry that is about to be proposed. */
  #takeTimeOfDay(clusterTime: number): ReturnType<ClusterTime['timeOfDay']> {
    const timeOfDay = this.#time.timeOfDay(clusterTime);
    if (timeOfDay !== undefined) this.#time.onLogged(timeOfDay);
    return timeOfDay;
  }
}
