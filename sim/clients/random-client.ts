import { OWNER_LOGIN } from '../../server/state/access.ts';
import type { Request, WriteRequest } from '../../src/wire/ops.ts';
import { DOCUMENT_PREFIX, DocumentOperations } from '../generator/documents.ts';
import { type GeneratorOptions, RequestGenerator } from '../generator/requests.ts';
import { SecretOperations } from '../generator/secrets.ts';
import type { Login } from '../model/accounts.ts';
import type { Model } from '../model/model.ts';
import { MS } from '../world/event-loop.ts';
import { type AttemptResult, type ClientContext, RequestSender } from './attempt.ts';

export interface RandomClientOptions extends GeneratorOptions {
  /** The mean time between two requests. */
  readonly intervalMs: number;
  /** How often the client sends a burst of large writes. */
  readonly burstsPerMinute: number;
  /** The share of writes that go to the document of `DocumentOperations`. */
  readonly documentShare?: number;
  /** The share of the other writes that come from `SecretOperations`. */
  readonly secretShare?: number;
}

const MAX_PENDING_REQUESTS = 4;
const MAX_ATTEMPTS = 4;
const CROWD_READS = 20;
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
  readonly #documents: DocumentOperations;
  readonly #documentShare: number;
  readonly #secrets: SecretOperations;
  readonly #secretShare: number;
  /** The latest session that this client opened with each login. */
  readonly #sessions = new Map<Login, { readonly id: number; lastSeq: number }>();

  constructor(world: ClientContext, options: RandomClientOptions) {
    const { model } = world;
    this.#world = world;
    this.#model = model;
    this.#generator = new RequestGenerator(world.rng.fork(), model, options);
    this.#documents = new DocumentOperations(world.rng.fork());
    this.#documentShare = options.documentShare ?? 0;
    this.#secrets = new SecretOperations(world.rng.fork());
    this.#secretShare = options.secretShare ?? 0;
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
    if (rng.chance(0.3)) {
      const read = { ...generator.anyRead(), timeout, ...(rng.chance(0.3) && { read: 'stale' as const }) };
      this.#read(read as Request, rng.chance(0.1) ? CROWD_READS : 1);
      return;
    }
    const aimedWrite = this.#aimedWrite();
    const write = { ...(aimedWrite ?? generator.write()), timeout };
    const login = aimedWrite !== undefined && rng.chance(0.8) ? OWNER_LOGIN : generator.login(write);
    const session = this.#sessions.get(login);
    if (session === undefined || rng.chance(0.3)) {
      this.#send(rng.chance(0.1) ? { op: 'session', ttl: 10, timeout } : write, login, 1);
      return;
    }
    // Occasionally reuse a sequence number for a different write.
    if (session.lastSeq === 0 || rng.chance(0.97)) session.lastSeq += 1;
    const sessionWrite = { ...write, session: session.id, seq: session.lastSeq };
    const writeWithAck = { ...sessionWrite, answered: session.lastSeq - rng.between(1, 8) };
    const mayAcknowledge = writeWithAck.answered > 0;
    this.#send(mayAcknowledge && rng.chance(0.3) ? writeWithAck : sessionWrite, login, MAX_ATTEMPTS);
  }

  /** Sends a read as several users, with writes in between, so that nodes share its reply while it is valid. */
  #read(read: Request, count: number): void {
    const { rng, timeline } = this.#world;
    this.attempts.send(read, () => {}, { login: this.#generator.login(read) });
    if (count === 1) return;
    timeline.after(rng.exponential(20 * MS), () => {
      if (!this.attempts.isStopped) this.#read(read, count - 1);
    });
  }

  /** Sometimes a write for rules that random keys would rarely meet. */
  #aimedWrite(): WriteRequest | undefined {
    const { rng } = this.#world;
    if (rng.chance(this.#documentShare)) return this.#documentWrite();
    if (rng.chance(this.#secretShare)) return this.#secrets.write();
    return undefined;
  }

  #documentWrite(): WriteRequest {
    const { schema, partial } = this.#model.policies.byPrefix.get(DOCUMENT_PREFIX) ?? {};
    const hasSchema = schema !== undefined && !partial;
    return this.#world.rng.chance(hasSchema ? 0.02 : 0.5) ? this.#setSchema() : this.#documents.write();
  }

  /** Other writes of this client may have made the document partial, which turns its rules off. */
  #setSchema(): WriteRequest {
    const isPartial = this.#model.policies.byPrefix.get(DOCUMENT_PREFIX)?.partial;
    return { ...this.#documents.setSchema(), ...(isPartial && { partial: false }) };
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
