import { requiredFeatureLevel } from '../../src/state/command-levels.ts';
import type { WriteRequest } from '../../src/wire/ops.ts';
import { type GeneratorOptions, RequestGenerator } from '../generator/requests.ts';
import type { Login } from '../model/accounts.ts';
import type { Model } from '../model/model.ts';
import { MS } from '../world/event-loop.ts';
import { type AttemptResult, type ClientContext, RequestSender } from './attempt.ts';

export interface RandomClientOptions extends GeneratorOptions {
  /** The mean time between two requests. */
  readonly intervalMs: number;
  /** How often the client sends a burst of large writes. */
  readonly burstsPerMinute: number;
}

const MAX_PENDING_REQUESTS = 4;
const MAX_ATTEMPTS = 4;
/** Together, the writes of a burst exceed one frame, so the leader must split them. */
const WRITES_PER_BURST = 18;

/**
 * A client that sends every kind of request, as different users, with and without sessions. It has no expectations of its
 * own: `ReplyChecker` compares each reply with the model.
 */
export class RandomClient {
  readonly attempts: RequestSender;
  readonly #world: ClientContext;
  readonly #model: Model;
  readonly #generator: RequestGenerator;
  /** The latest session that this client opened with each login. */
  readonly #sessions = new Map<Login, { readonly id: number; lastSeq: number }>();

  constructor(world: ClientContext, model: Model, options: RandomClientOptions) {
    this.#world = world;
    this.#model = model;
    this.#generator = new RequestGenerator(world.rng.fork(), model, options);
    this.attempts = new RequestSender(world);
    this.attempts.repeat(options.intervalMs * MS, () => {
      if (this.attempts.size < MAX_PENDING_REQUESTS) this.#sendNext();
    });
    for (let count = 0; count < options.burstsPerMinute; count += 1)
      world.timeline.after(world.rng.between(2_000, 60_000) * MS, () => this.#sendBurst());
  }

  #sendNext(): void {
    const { rng } = this.#world;
    const generator = this.#generator;
    const timeout = rng.pick([300, 1_000, 3_000]);
    if (rng.chance(0.15)) {
      const read = { ...generator.keyRead(), timeout, ...(rng.chance(0.3) && { read: 'stale' as const }) };
      this.attempts.send(read, () => {}, { login: generator.login(read) });
      return;
    }
    const write = { ...generator.write(), timeout };
    const login = generator.login(write);
    const session = this.#sessions.get(login);
    if (session === undefined || rng.chance(0.3)) {
      this.#send(rng.chance(0.1) ? { op: 'session', ttl: 10, timeout } : write, login, 1);
      return;
    }
    // Occasionally reuse a sequence number for a different write.
    if (session.lastSeq === 0 || rng.chance(0.97)) session.lastSeq += 1;
    const sessionWrite = { ...write, session: session.id, seq: session.lastSeq };
    const writeWithAck = { ...sessionWrite, answered: session.lastSeq - rng.between(1, 8) };
    const { timeout: _timeout, ...logged } = writeWithAck;
    const mayAcknowledge = writeWithAck.answered > 0 && requiredFeatureLevel(logged) <= this.#model.level;
    this.#send(mayAcknowledge && rng.chance(0.3) ? writeWithAck : sessionWrite, login, MAX_ATTEMPTS);
  }

  /** Sends large writes whose bytes are mostly in conditions, so they enlarge the log but not the snapshots. */
  #sendBurst(): void {
    if (this.attempts.isStopped) return;
    for (let count = 0; count < WRITES_PER_BURST; count += 1)
      this.#send(this.#generator.largeWrite(0.9), undefined, 1);
  }

  #send(write: WriteRequest, login: Login, attemptsLeft: number): void {
    const { rng, timeline } = this.#world;
    const onEnd = ({ outcome }: AttemptResult): void => {
      if (outcome?.ok === true && write.op === 'session') {
        const id = Number(outcome.session);
        if (this.#sessions.get(login)?.id !== id) this.#sessions.set(login, { id, lastSeq: 0 });
      } else if (outcome?.ok === false && outcome.error.code === 'SESSION_EXPIRED') {
        if (this.#sessions.get(login)?.id === write.session) this.#sessions.delete(login);
      }
      // Also retry a few completed writes, as if the reply had been lost.
      const shouldRetry = outcome === undefined || (!outcome.ok && outcome.error.retry) || rng.chance(0.1);
      if (!shouldRetry || attemptsLeft === 1) return;
      timeline.after(20 * MS + rng.exponential(200 * MS), () => {
        if (!this.attempts.isStopped) this.#send(write, login, attemptsLeft - 1);
      });
    };
    this.attempts.send(write, onEnd, { login });
  }
}
