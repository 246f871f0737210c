import { TIME_SLICE_MS } from '../ports/clock.ts';
import type { Validation } from '../schema/key-schema.ts';
import { checkSchema, findViolations, valueWritesOf } from '../schema/write-validation.ts';
import type { AccessRequest } from '../state/access.ts';
import type { Policies, PolicyRequest } from '../state/policies.ts';
import { type Failure, failure } from '../wire/errors.ts';
import type { OpName, WriteRequest } from '../wire/ops.ts';
import type { LoggedViolation } from '../wire/policy-ops.ts';
import type { ReplicaContext } from './context.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'clock' | 'scheduleReadyCycle'>;

/** `wait`: the write, and all after it, must stay queued until a later Ready cycle. */
export type Verdict =
  | { readonly type: 'valid' | 'wait' }
  | { readonly type: 'violations'; readonly violations: readonly LoggedViolation[] }
  | { readonly type: 'rejected'; readonly failure: Failure };

const VALID: Verdict = { type: 'valid' };
const WAIT: Verdict = { type: 'wait' };
/** For a write that the state machine will deny. It looks at permissions first, so no client sees this violation. */
const NOT_VALIDATED: Verdict = {
  type: 'violations',
  violations: [{ key: '', prefix: '', rule: 'limit', reason: 'was not validated' }],
};

/** The writes that change how later writes are validated. */
const RULE_CHANGES: Readonly<Partial<Record<OpName, 'access' | 'policy'>>> = {
  'set-user': 'access',
  'remove-user': 'access',
  'set-role': 'access',
  'remove-role': 'access',
  access: 'access',
  'set-policy': 'policy',
  'remove-policy': 'policy',
} satisfies Record<AccessRequest['op'], 'access'> & Record<PolicyRequest['op'], 'policy'>;

interface LogPosition {
  readonly term: number;
  readonly index: number;
}

/**
 * Validates the leader's writes against the schemas before they enter the log. A write must meet the schemas that are in
 * force at its own index, so after a policy change the leader proposes nothing until it has applied that change.
 *
 * Both delay all later writes, so a request that is going to be denied causes neither.
 */
export class ProposalValidator {
  readonly #context: Context;
  #policyChange: LogPosition = { term: 0, index: 0 };
  #accessChange: LogPosition = { term: 0, index: 0 };
  #unfinished: { request: WriteRequest; policies: Policies; validation: Validation<Verdict> } | undefined;
  /** The end of the current time slice. Undefined until the batch has a write that needs validation. */
  #deadline: number | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  startBatch(): void {
    this.#deadline = undefined;
  }

  check(request: WriteRequest, login: number | undefined): Verdict {
    const { store, clock } = this.#context;
    if (this.#isPending(this.#policyChange)) return WAIT;
    const { policies } = store;
    if (!needsValidation(request, policies)) return VALID;
    if (this.#unfinished?.request !== request || this.#unfinished.policies !== policies)
      this.#unfinished = { request, policies, validation: this.#validate(request, login) };
    this.#deadline ??= clock.now() + TIME_SLICE_MS;
    do {
      const { done, value } = this.#unfinished.validation.next();
      if (!done) continue;
      this.#unfinished = undefined;
      return value;
    } while (clock.now() < this.#deadline);
    this.#context.scheduleReadyCycle();
    return WAIT;
  }

  onProposed(request: WriteRequest, login: number | undefined, index: number): void {
    const { op } = request;
    if (op === 'set') return;
    const change = RULE_CHANGES[op];
    if (change === undefined || this.#willBeDenied(request, login)) return;
    const position = { term: this.#context.state.term, index };
    if (change === 'policy') this.#policyChange = position;
    else this.#accessChange = position;
  }

  onApplied(index: number): void {
    if (index === this.#policyChange.index) this.#context.scheduleReadyCycle();
  }

  #isPending({ term, index }: LogPosition): boolean {
    const { state } = this.#context;
    return index > state.lastApplied && term === state.term;
  }

  /** This is known only while no change of permissions is waiting to be applied. */
  #willBeDenied(request: WriteRequest, login: number | undefined): boolean {
    if (this.#isPending(this.#accessChange)) return false;
    return this.#context.store.access.checkPermission(login, request) !== undefined;
  }

  *#validate(request: WriteRequest, login: number | undefined): Validation<Verdict> {
    const { access, policies } = this.#context.store;
    if (request.op !== 'set-policy') {
      // The entry is still logged, since it may be the retry of a write whose result a session retains.
      if (this.#willBeDenied(request, login)) return NOT_VALIDATED;
      const violations = yield* findViolations(key => policies.schemasOf(key), request);
      return violations.length === 0 ? VALID : { type: 'violations', violations };
    }
    // Compiling a schema is expensive, so not just any user may cause it.
    const denial = access.checkPermission(login, request);
    if (denial !== undefined) return { type: 'rejected', failure: denial };
    const problem = yield* checkSchema(request.schema ?? '{}');
    if (problem === undefined) return VALID;
    const message = `the schema cannot be enforced: ${problem}`;
    return { type: 'rejected', failure: failure('BAD_REQUEST', message, { field: 'schema' }) };
  }
}

function needsValidation(request: WriteRequest, policies: Policies): boolean {
  if (request.op === 'set-policy') return request.schema !== undefined;
  if (policies.size === 0) return false;
  if (request.op === 'set' && policies.matching(request.key) === undefined) return false;
  return valueWritesOf(request).some(({ key }) => policies.schemasOf(key).length > 0);
}
