import { withAnySignal } from '../../../client/connection/signals.ts';
import type { Turn } from '../../../client/coordination/lead.ts';
import { isDenial } from '../../../client/errors.ts';
import { sleep } from '../../../src/ports/clock.ts';
import { LASTING_CAMPAIGN, TIME_TO_STOP } from '../../checks/recovery.ts';
import type { Run } from '../run.ts';
import { type Process, traceFailure } from './part.ts';

export const CONTEST_WAYS = ['lead', 'withLock', 'lock'] as const;
export type ContestWay = (typeof CONTEST_WAYS)[number];

/** Outlasts every fault. */
export const LONG_TURN_MS = 600_000;
const TURNS_MS = [1_000, 4_000, LONG_TURN_MS];
const SHORT_TURN_MS = 300;
/** After a turn or an error, as a supervisor or cron would. */
const PAUSE_MS = 1_000;
/** How long work takes to stop after `lost`, as a fraction of the TTL. The library leaves it a tenth, less the drift. */
const STOP_TIME_IN_TTLS = 0.05;

/** A lock or a leadership that several applications want again and again. */
export class Contest {
  readonly way: ContestWay;
  /** Set if a restore may give the lock a second holder. */
  mayForgetHolder = false;
  readonly #run: Run;
  readonly #ttl: number;
  readonly #turnMs: number | undefined;
  readonly #contenders: string[] = [];
  /** The application of each turn that is under way. */
  readonly #holders = new Map<symbol, string>();
  /** The applications that have started a turn since `startRound`. */
  readonly #served = new Set<string>();
  #vacantSince: number;
  #turnController = new AbortController();
  #areTurnsShort = false;

  /** Without `turnMs`, the seed chooses the length of each turn. */
  constructor(run: Run, way: ContestWay, ttl: number, turnMs?: number) {
    this.way = way;
    this.#run = run;
    this.#ttl = ttl;
    this.#turnMs = turnMs;
    this.#vacantSince = run.now;
  }

  /** For how long nobody has worked. */
  get vacantMs(): number {
    return this.#holders.size > 0 ? 0 : this.#run.now - this.#vacantSince;
  }

  /** Makes the current holder finish. */
  endTurn(): void {
    this.#turnController.abort();
    this.#turnController = new AbortController();
  }

  /** From now on, each contender is due a turn within seconds. */
  startRound(): void {
    this.#areTurnsShort = true;
    this.#served.clear();
    this.endTurn();
  }

  /** Names the contenders that have had no turn in this round. */
  get withoutTurn(): string[] {
    return this.#contenders.filter(name => !this.#served.has(name));
  }

  join(process: Process): void {
    const { host, name } = process;
    this.#contenders.push(name);
    const keepContending = async (): Promise<never> => {
      for (;;) {
        await this.#takeTurn(process).catch(error => traceFailure(process, this.way, error));
        await sleep(host.clock, PAUSE_MS);
      }
    };
    void keepContending();
  }

  async #takeTurn(process: Process): Promise<void> {
    const { client } = process;
    const [way, options] = [this.way, { ttl: this.#ttl }];
    if (way === 'lead') return this.#lead(process);
    if (way === 'withLock') return client.withLock(way, ({ lost }) => this.#work(process, lost), options);
    const lock = await client.lock(way, options);
    // Like a program whose call rejects on `lost`, while the child process that it has signalled still runs.
    lock.lost.addEventListener('abort', () => void lock.release().catch(() => {}));
    await this.#work(process, lock.lost);
    await lock.release();
  }

  async #lead(process: Process): Promise<void> {
    const { client, name } = process;
    let hasLed = false;
    const work = ({ signal }: Turn): Promise<void> => {
      hasLed = true;
      return this.#work(process, signal);
    };
    try {
      await client.lead(this.way, name, work, { ttl: this.#ttl });
    } catch (error) {
      this.#run.check(LASTING_CAMPAIGN, !(hasLed && isDenial(error as Error)), `${name}: ${error}`);
      throw error;
    }
  }

  async #work({ host, name }: Process, lost: AbortSignal): Promise<void> {
    const [run, turn] = [this.#run, Symbol(name)];
    const details = `${name} starts its turn in ${this.way}`;
    run.trace(details);
    const isAlone = this.#holders.size === 0 || this.mayForgetHolder;
    const others = [...this.#holders.values()].join(', ');
    run.check(TIME_TO_STOP, isAlone, `${details} beside ${others}`);
    this.#holders.set(turn, name);
    this.#served.add(name);
    const turnMs = this.#areTurnsShort ? SHORT_TURN_MS : (this.#turnMs ?? run.rng.pick(TURNS_MS));
    await withAnySignal([lost, this.#turnController.signal], signal => sleep(host.clock, turnMs, signal));
    if (lost.aborted) {
      run.trace(`${name} has lost its turn in ${this.way}: ${lost.reason.message}`);
      await sleep(host.clock, this.#ttl * 1_000 * STOP_TIME_IN_TTLS);
    }
    this.#holders.delete(turn);
    this.#vacantSince = run.now;
  }
}
