import type { Reply } from '../shared/line-client.ts';
import { type Client, pause } from './caller.ts';
import type { ClientOptions } from './clients.ts';
import { Wire } from './wire.ts';

/** Milliseconds between two attempts to watch. */
const BETWEEN = 50;
/** The prefix of every key, so that every revision has an event. */
const EVERYTHING = '';

/** The longest value that is kept whole. Of a longer one, the checks need only the beginning. */
const MOST_KEPT = 50_000;

/** Milliseconds that a watcher has to receive the last change. */
const PATIENCE = 20_000;

/**
 * Watches all keys. When the connection to a node is lost, it resumes at another node from the last revision. Whatever
 * happens to the cluster, the watcher must receive every revision once, complete, and in order.
 */
export class Watcher implements Client {
  readonly name: string;
  readonly #options: ClientOptions;
  readonly #running: Promise<void>;
  /** The changes of each revision since the first, by key. */
  readonly told = new Map<number, Map<string, { readonly type: string; readonly value: unknown }>>();
  #first: number | undefined;
  #last = 0;
  #isOpen = false;
  #isStopped = false;
  #watch: unknown;
  /** Events that arrive before the reply to `watch` is handled; undefined after that. */
  #early: Reply[] | undefined;

  constructor(options: ClientOptions) {
    this.name = options.name;
    this.#options = options;
    this.#running = this.#run();
  }

  /** The revision before the first one that was received, and the last one. */
  get range(): readonly [after: number, last: number] {
    return [this.#first ?? this.#last, this.#last];
  }

  /** Waits until a revision is received. Returns false if that takes too long. */
  async hears(rev: number): Promise<boolean> {
    for (const end = performance.now() + PATIENCE; this.#last < rev; await pause(BETWEEN)) {
      if (performance.now() > end) return false;
    }
    return true;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  async #run(): Promise<void> {
    const { dice, history } = this.#options;
    while (!this.#isStopped) {
      const wire = new Wire(dice.pick(this.#options.addresses()), push => this.#pushed(push));
      // The first watch begins now, and each later one after the last revision.
      const from = this.#first === undefined ? {} : { from: this.#last + 1 };
      this.#isOpen = true;
      this.#early = [];
      const answer = await wire.ask({ op: 'watch', prefix: EVERYTHING, ...from, timeout: 1_000 });
      history.count('watch', answer);
      if (typeof answer === 'string' || !answer.ok) this.#isOpen = false;
      else this.#began(answer);
      while (this.#isOpen && wire.isUp && !this.#isStopped) {
        await pause(BETWEEN);
        // Sometimes it changes the node without a reason.
        if (dice.chance(0.003)) break;
      }
      wire.close();
      await pause(BETWEEN);
    }
  }

  #began(answer: Reply): void {
    this.#watch = answer.watch;
    if (this.#first === undefined) {
      this.#first = Number(answer.rev);
      this.#last = this.#first;
    }
    const early = this.#early ?? [];
    this.#early = undefined;
    for (const push of early) this.#pushed(push);
  }

  #pushed(push: Reply): void {
    const { verdicts } = this.#options;
    if (this.#early !== undefined) {
      this.#early.push(push);
      return;
    }
    if (push.error !== undefined) {
      this.#isOpen = false;
      verdicts.check(
        'a watch receives only valid JSON',
        false,
        `${this.name}: ${JSON.stringify(push.error)}`,
      );
      return;
    }
    if (push.closed !== undefined) {
      this.#isOpen = false;
      const words = `${this.name}: ${JSON.stringify(push)}`;
      verdicts.check(
        'no watch falls behind the history that nodes keep',
        push.closed.code !== 'COMPACTED',
        words,
      );
      return;
    }
    if (push.progress === true) return;
    const rev = Number(push.rev);
    const words = `${this.name} (watch ${this.#watch}): revision ${rev} after ${this.#last}`;
    verdicts.check('a watch receives every revision once, in order', rev === this.#last + 1, words);
    this.#last = rev;
    const changes = new Map<string, { readonly type: string; readonly value: unknown }>();
    for (const { type, key, value, mod } of push.events) {
      const isRight = mod === undefined || type !== 'set' || mod === rev;
      // A push can have thousands of events, so it is only serialised for a failure.
      const words = isRight ? '' : JSON.stringify(push);
      verdicts.check('an event has the revision of its push', isRight, words);
      const isLarge = typeof value === 'string' && value.length > MOST_KEPT;
      changes.set(key, { type, value: isLarge ? value.slice(0, 100) : value });
    }
    this.told.set(rev, changes);
  }
}
