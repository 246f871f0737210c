import type { Request } from '../../src/wire/ops.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { markCondition } from '../checks/ledger.ts';
import { violated } from '../checks/violation.ts';
import { MS } from '../world/event-loop.ts';
import { type AttemptResult, type ClientContext, RequestSender } from './attempt.ts';

/** Any valid hash will do, since the simulation uses no passwords. */
export const PASSWORD_HASH = `$scrypt$ln=10,r=8,p=1$${'a'.repeat(22)}$${'b'.repeat(43)}`;

/** One incarnation of the user, from its creation to its removal. */
interface UserLifetime {
  readonly login: number;
  /** The revision that removed the user, when it is known. */
  removedAtRev: number | undefined;
  lastWriteRev: number;
}

/**
 * A client whose user is repeatedly removed and recreated while its writes are pending. None of those writes may take
 * effect after the revision that removes the user.
 */
export class RevokedUserClient {
  readonly #context: ClientContext;
  readonly #name: string;
  readonly attempts: RequestSender;
  #lifetime: UserLifetime | undefined;
  #isAccessControlOn = false;
  #isBusy = false;
  #count = 0;

  constructor(context: ClientContext, name: string) {
    this.#context = context;
    this.#name = name;
    this.attempts = new RequestSender(context);
    this.attempts.repeat(150 * MS, () => {
      if (!this.#isBusy && (this.#lifetime === undefined || context.rng.chance(0.05))) this.#manageAccount();
      if (this.#lifetime !== undefined) this.#write(this.#lifetime);
    });
  }

  /** Acts as the owner of the cluster: turns access control on, creates the user, or removes it. */
  #manageAccount(): void {
    const user = this.#name;
    const lifetime = this.#lifetime;
    const send = (request: Request, done: (outcome: Outcome) => void) => {
      this.#isBusy = true;
      this.attempts.send(request, ({ outcome }) => {
        this.#isBusy = false;
        if (outcome !== undefined) done(outcome);
      });
    };
    if (!this.#isAccessControlOn) {
      // A reply may be lost, but creating the user is idempotent.
      send({ op: 'set-user', user: 'root', hash: PASSWORD_HASH, all: true }, ({ ok }) => {
        if (!ok) return;
        send({ op: 'access', on: true }, outcome => {
          this.#isAccessControlOn = outcome.ok;
        });
      });
    } else if (lifetime === undefined || lifetime.removedAtRev !== undefined) {
      send({ op: 'set-user', user, hash: PASSWORD_HASH, all: true }, ({ ok }) => {
        if (!ok) return;
        const logins = this.#context.nodes.map(({ replica }) => replica?.store.access.user(user)?.login ?? 0);
        const login = Math.max(...logins);
        if (login > 0) this.#lifetime = { login, removedAtRev: undefined, lastWriteRev: 0 };
      });
    } else {
      send({ op: 'remove-user', user }, outcome => {
        // If there is no such user, the reply to an earlier removal was lost.
        if (outcome.ok) lifetime.removedAtRev = outcome.rev;
        else if (outcome.error.code === 'BAD_REQUEST') this.#lifetime = undefined;
        this.#checkNoWriteAfterRemoval(lifetime);
      });
    }
  }

  #write(lifetime: UserLifetime): void {
    this.#count += 1;
    const mark = `${this.#name}.${this.#count}`;
    const key = `/users/${this.#name}`;
    const request: Request = { op: 'set', key, value: mark, if: [markCondition(mark)], timeout: 1_000 };
    const done = ({ outcome }: AttemptResult) => {
      if (outcome?.ok !== true) return;
      lifetime.lastWriteRev = Math.max(lifetime.lastWriteRev, outcome.rev);
      this.#checkNoWriteAfterRemoval(lifetime);
    };
    this.attempts.send(request, done, { login: lifetime.login });
  }

  #checkNoWriteAfterRemoval({ lastWriteRev, removedAtRev = Number.POSITIVE_INFINITY }: UserLifetime): void {
    if (lastWriteRev < removedAtRev) return;
    const message = `${this.#name} was removed at revision ${removedAtRev}, but wrote at revision ${lastWriteRev}`;
    this.#context.guard(() => violated('a removed user cannot write', message));
  }
}
