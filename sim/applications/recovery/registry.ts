import type { Client, Registration, WatchUpdate } from '../../../client/client.ts';
import { STEADY_REGISTRATION } from '../../checks/recovery.ts';
import type { Run } from '../run.ts';
import { type Part, type Process, traceFailure } from './part.ts';

export const SERVICE = 'fleet';
const PREFIX = `/services/${SERVICE}/`;

/** An application that stays registered, and registers again to change its address. */
class Member implements Part {
  /** Of the last call that has succeeded, until it is withdrawn. */
  registration: Registration | undefined;
  readonly #process: Process;
  readonly #ttl: number;
  #calls = 0;
  #isRegistering = false;

  constructor(process: Process, ttl: number) {
    this.#process = process;
    this.#ttl = ttl;
  }

  observe(): unknown {
    return this.registration?.isThere && !this.#isRegistering ? 'its instance' : undefined;
  }

  get failure(): Error | undefined {
    return this.registration?.failure;
  }

  async register(): Promise<void> {
    if (this.#isRegistering) return;
    const { run, client, name } = this.#process;
    const previous = this.registration;
    this.#isRegistering = true;
    this.#calls += 1;
    const instance = { id: name, address: `${name}:${this.#calls}` };
    try {
      this.registration = await client.register(SERVICE, instance, { ttl: this.#ttl });
      run.trace(`${name} has registered ${instance.address}`);
      if (run.rng.chance(0.5)) previous?.withdraw().catch(() => {});
    } catch (error) {
      traceFailure(this.#process, 'register', error);
    }
    this.#isRegistering = false;
  }

  async withdraw(): Promise<void> {
    const { registration } = this;
    this.registration = undefined;
    await registration?.withdraw();
  }
}

/** The instances that the applications want, and those that the store has. */
export class Registry {
  /** Set if a fault may keep an application from renewing its lease in time. */
  mayExpire = false;
  readonly #run: Run;
  readonly #ttl: number;
  readonly #members = new Map<string, Member>();
  readonly #stored = new Map<string, { readonly address: string; readonly lease: number | undefined }>();

  constructor(run: Run, ttl: number) {
    this.#run = run;
    this.#ttl = ttl;
  }

  /** Follows the store until the client is closed. */
  async follow(client: Client): Promise<void> {
    for await (const update of client.watch(PREFIX, { initial: true })) this.#record(update);
  }

  #record(update: WatchUpdate): void {
    if (update.type === 'reset') this.#stored.clear();
    for (const change of update.type === 'reset' ? update.entries : update.events) {
      const id = change.key.slice(PREFIX.length);
      const before = this.#stored.get(id);
      if ('value' in change && change.value) {
        const { address } = JSON.parse(change.value);
        this.#stored.set(id, { address, lease: change.lease });
        if (before?.address === address && before?.lease !== change.lease)
          this.#checkLoss(id, 'has a new lease');
      } else {
        this.#stored.delete(id);
        this.#checkLoss(id, 'is removed');
      }
    }
  }

  #checkLoss(id: string, loss: string): void {
    const details = `the instance ${id} ${loss}`;
    const isWithdrawn = this.#members.get(id)?.registration === undefined;
    this.#run.trace(details);
    this.#run.check(STEADY_REGISTRATION, this.mayExpire || isWithdrawn, details);
  }

  join(process: Process): Part {
    const member = new Member(process, this.#ttl);
    this.#members.set(process.name, member);
    void member.register();
    return member;
  }

  /** Some applications register their id again, with another address. */
  moveSome(): void {
    for (const member of this.#members.values()) if (this.#run.rng.chance(0.5)) void member.register();
  }

  async withdrawAll(): Promise<void> {
    await Promise.all([...this.#members.values()].map(member => member.withdraw()));
  }

  /** Describes each id under which the store lacks the latest address, or has one that was withdrawn. */
  get differences(): string[] {
    return [...this.#members].flatMap(([id, { registration }]) => {
      const [stored, wanted] = [this.#stored.get(id)?.address, registration?.instance.address];
      return stored === wanted ? [] : [`the store has ${stored} for ${id}, which wants ${wanted}`];
    });
  }
}
