import { OWNER_LOGIN } from '../../server/state/access.ts';
import type { Entry } from '../../src/raft/log.ts';
import type { Request } from '../../src/wire/ops.ts';
import { weighted } from '../generator/key-operations.ts';
import { type GeneratorOptions, RequestGenerator } from '../generator/requests.ts';
import { RuleRaces } from '../generator/rule-races.ts';
import type { Login } from '../model/accounts.ts';
import type { Activity, ActivityListener } from '../world/activities.ts';
import { MS } from '../world/event-loop.ts';
import type { SimNode } from '../world/sim-node.ts';
import { type ClientContext, RequestSender } from './attempt.ts';

export interface AimingClientOptions extends GeneratorOptions {
  /** Whether the client also changes permissions and policies, and races those changes with writes. */
  readonly racesRules: boolean;
}

const RACE_INTERVAL_MS = 250;
/** An aimed request may start the next activity, so a limit keeps the client from taking over the run. */
const MAX_SHOTS_PER_SECOND = 4;
const MAX_PENDING_REQUESTS = 8;
const ACCESS_CHANGES = ['set-user', 'remove-user', 'set-role', 'remove-role', 'access'];
const POLICY_CHANGES = ['set-policy', 'remove-policy'];

/**
 * A client that sends a node the requests which are most likely to disturb what that node is doing. Like `RandomClient`,
 * it has no expectations of its own.
 */
export class AimingClient implements ActivityListener {
  readonly attempts: RequestSender;
  readonly #context: ClientContext;
  readonly #generator: RequestGenerator;
  readonly #races: RuleRaces | undefined;
  /** How often the client has aimed at each target in this second. */
  readonly #shots = new Map<string, number>();
  /** The last node that has proposed an entry. */
  #leader: SimNode | undefined;

  constructor(context: ClientContext, options: AimingClientOptions) {
    const { rng, model } = context;
    this.#context = context;
    this.#generator = new RequestGenerator(rng.fork(), model, options);
    this.#races = options.racesRules ? new RuleRaces(rng.fork(), model) : undefined;
    this.attempts = new RequestSender(context);
    this.attempts.repeat(1_000 * MS, () => this.#shots.clear());
    if (options.racesRules) this.attempts.repeat(RACE_INTERVAL_MS * MS, () => this.#startRace());
  }

  #startRace(): void {
    const races = this.#races;
    if (races === undefined || this.attempts.size >= MAX_PENDING_REQUESTS) return;
    const setup = races.missingSetup();
    if (setup !== undefined) {
      this.#send(setup, undefined);
      return;
    }
    // Writes that reach the leader together are judged in the same Ready cycle.
    const writes = weighted(this.#context.rng, [
      [2, () => [races.longWrite()]],
      [2, () => [races.longWrite(), races.policyChange()]],
      [1, () => [races.longWrite(), races.documentWrite(), races.documentWrite()]],
      [4, () => [races.permissionChange()]],
    ]);
    for (const write of writes) this.#send(write, this.#leader);
  }

  onProposed({ command }: Entry, leader: SimNode): void {
    this.#leader = leader;
    const races = this.#races;
    if (races === undefined) return;
    const { op = '' } = (command ?? {}) as { readonly op?: string };
    if (ACCESS_CHANGES.includes(op) && this.#takeShot('access change')) {
      this.#send(races.documentWrite(), leader, races.editorLogin);
      this.#send(races.documentWrite(), leader, races.editorLogin);
    } else if (POLICY_CHANGES.includes(op) && this.#takeShot('policy change'))
      this.#send(this.#context.rng.chance(0.5) ? races.secretWrite() : races.documentWrite(), leader);
  }

  onStarted(activity: Activity, node: SimNode): void {
    const isAimedAt = activity === 'validation' || this.#context.rng.chance(0.3);
    if (!isAimedAt || !this.#takeShot(activity)) return;
    const request = this.#requestDuring(activity);
    this.#send(request, node, this.#context.rng.chance(0.7) ? OWNER_LOGIN : this.#generator.login(request));
  }

  #requestDuring(activity: Activity): Request {
    const { rng, model } = this.#context;
    const generator = this.#generator;
    const races = this.#races;
    if (races !== undefined && (activity === 'validation' || activity === 'start of a term'))
      return weighted<Request>(rng, [
        [activity === 'validation' ? 4 : 1, () => races.policyChange()],
        [1, () => races.permissionChange()],
        [1, () => races.secretWrite()],
        [3, () => races.documentWrite()],
      ]);
    const isReading = activity === 'long read' || activity === 'store copy';
    const isChangingStore = activity === 'long command' || activity === 'snapshot load';
    return weighted<Request>(rng, [
      [isReading ? 6 : 3, () => generator.write()],
      [isReading ? 1 : 0, () => ({ op: 'compact', rev: model.rev })],
      [3, () => generator.anyRead()],
      [isChangingStore ? 3 : 0, () => ({ ...generator.anyRead(), read: 'stale' }) as Request],
      [isChangingStore || activity === 'snapshot transfer' ? 1 : 0, () => ({ op: 'snapshot' })],
    ]);
  }

  #takeShot(target: string): boolean {
    const shots = this.#shots.get(target) ?? 0;
    if (
      this.attempts.isStopped ||
      this.attempts.size >= MAX_PENDING_REQUESTS ||
      shots >= MAX_SHOTS_PER_SECOND
    )
      return false;
    this.#shots.set(target, shots + 1);
    return true;
  }

  #send(request: Request, node: SimNode | undefined, login: Login = OWNER_LOGIN): void {
    this.attempts.send({ ...request, timeout: 1_000 } as Request, () => {}, { login, aimedAt: node });
  }
}
