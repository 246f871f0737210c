import { COMMAND_LEVELS } from '../src/state/command-levels.ts';
import type { ChangeRequest } from '../src/wire/ops.ts';
import type { Outcome } from '../src/wire/reply.ts';
import { AppRequests } from './app-requests.ts';
import { Attempts, type End } from './attempt.ts';
import { MS } from './event-loop.ts';
import { markOf } from './ledger.ts';
import { actionOf, resultOf, type SimClientOptions, TALLY } from './sim-client.ts';

/** The most attempts at one change in a session. */
const TRIES = 25;
/** The level of the cluster from which a change may say what the client has received. */
const MAY_SAY = COMMAND_LEVELS['set answered'] ?? Number.POSITIVE_INFINITY;

/** A pending change, with the revision and the time when it was first sent. */
interface Sent {
  readonly request: ChangeRequest;
  readonly floor: number;
  readonly invoked: number;
  readonly isKnown: (outcome: Outcome) => void;
}

/**
 * An application with a session and leases. It repeats each change until it is answered, whatever happens to the nodes. The
 * session must make sure that the change is applied once.
 */
export class AppClient {
  readonly #options: SimClientOptions;
  readonly #requests: AppRequests;
  readonly attempts: Attempts;
  #session: number | undefined;
  #isOpening = false;
  #seq = 0;
  /** The numbers of the pending changes, the lowest first. */
  readonly #underWay = new Set<number>();

  constructor(options: SimClientOptions) {
    this.#options = options;
    this.#requests = new AppRequests(options.name, options.dice, options.keys);
    this.attempts = new Attempts(options);
    this.attempts.repeat(options.pause, () => {
      if (this.#session === undefined) this.#open();
      else if (this.#underWay.size < options.most) this.#act(this.#session);
    });
  }

  #open(): void {
    if (this.#isOpening) return;
    this.#isOpening = true;
    const ttl = this.#options.dice.pick([2, 5, 20]);
    this.attempts.send({ op: 'session', ttl, timeout: 1_000 }, ({ outcome }) => {
      this.#isOpening = false;
      if (outcome?.ok === true) this.#session = Number(outcome.session);
    });
  }

  #act(session: number): void {
    const { dice, timeline, answers } = this.#options;
    if (dice.chance(0.15)) {
      this.attempts.send(this.#requests.read(), () => {});
      return;
    }
    const request = this.#requests.change(timeline.now);
    const isKnown = (outcome: Outcome) => this.#requests.learn(request, outcome, timeline.now);
    const common = { floor: answers.floor, invoked: timeline.now, isKnown };
    if (dice.chance(0.1) && (request.op === 'grant' || request.op === 'txn')) {
      // Without a session, a change is never repeated.
      const alone = request.op === 'txn' ? this.#requests.marked(request) : request;
      this.attempts.send(alone, ({ outcome }) => outcome && isKnown(outcome));
      return;
    }
    this.#seq += 1;
    this.#underWay.add(this.#seq);
    const once = { session, seq: this.#seq, ...this.#answered() };
    this.#send({ ...common, request: { ...request, ...once } }, TRIES);
  }

  /** Every other change says up to which number this client has all answers. */
  #answered(): { readonly answered?: number } {
    const [lowest = this.#seq] = this.#underWay;
    const mayLogIt = this.#options.nodes.some(({ replica }) => (replica?.store.level ?? 0) >= MAY_SAY);
    return mayLogIt && lowest > 1 && this.#seq % 2 === 0 ? { answered: lowest - 1 } : {};
  }

  /** Repeats a change in a session until its outcome is known. */
  #send(sent: Sent, tries: number): void {
    const { timeline, dice } = this.#options;
    const { request, floor } = sent;
    const done = ({ outcome }: End) => {
      const isRefused = outcome?.ok === false && outcome.error.definite && outcome.error.retry;
      const isAnswered = outcome !== undefined && !isRefused && !isUnknown(outcome);
      if (isAnswered || tries === 1 || this.attempts.isStopped) {
        this.#underWay.delete(request.seq ?? 0);
        this.#settle(sent, isAnswered ? outcome : undefined);
        return;
      }
      timeline.after(20 * MS + dice.around(100 * MS), () => this.#send(sent, tries - 1));
    };
    this.attempts.send(request, done, { floor });
    // Sometimes it sends a change again while the first attempt is still pending.
    if (dice.chance(0.03)) this.attempts.send(request, () => {}, { floor });
  }

  #settle({ request, invoked, isKnown }: Sent, outcome: Outcome | undefined): void {
    const { tally, history, name, timeline, keys } = this.#options;
    if (outcome !== undefined) isKnown(outcome);
    const isExpired = outcome?.ok === false && outcome.error.code === 'SESSION_EXPIRED';
    if (isExpired && request.session === this.#session) this.#session = undefined;
    if (request.op !== 'set' && request.op !== 'remove') return;
    const { key = '' } = request;
    if (!keys.includes(key)) return;
    // An earlier attempt may have been applied before the session ended.
    const result = resultOf(request, isExpired ? undefined : outcome);
    tally[TALLY[result.kind]] += 1;
    const times = { invoked, returned: timeline.now };
    history.add({ client: name, key, action: actionOf(request), ...times, result }, markOf(request));
  }
}

function isUnknown(outcome: Outcome): boolean {
  return !outcome.ok && !outcome.error.definite;
}
