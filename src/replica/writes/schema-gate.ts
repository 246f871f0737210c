import type { Position } from '../../raft/log.ts';
import { addedViolations, isInDocument } from '../../schema/document-validation.ts';
import { exactViolations, involvesOutline, writesOutline } from '../../schema/exact-validation.ts';
import { maySpanKeys } from '../../schema/policy-schemas.ts';
import { checkSchema, findViolations } from '../../schema/write-validation.ts';
import type { Command } from '../../state/command-levels.ts';
import type { Revision } from '../../state/history.ts';
import type { Policies, Policy } from '../../state/policies.ts';
import { keyViewOf } from '../../state/validate.ts';
import { type Findings, schemasAffectedBy } from '../../state/violations.ts';
import type { Work } from '../../state/work.ts';
import { failure } from '../../wire/errors.ts';
import type { WriteRequest } from '../../wire/ops.ts';
import type { Violation } from '../../wire/policy-ops.ts';
import { isInFlight, NO_ENTRY } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { ClusterTime } from '../leases/cluster-time.ts';
import type { Slice } from '../scheduler.ts';
import { commandOf } from './command.ts';
import { type Batch, DEFER, type Gate, PASS, type Verdict, WAIT } from './gates.ts';
import { type DryRun, Lookahead } from './lookahead.ts';
import type { PendingWrite } from './proposal-queue.ts';
import type { RuleChangeGate } from './rule-change-gate.ts';
import { NOT_VALIDATED, withheldFields } from './withheld-values.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'scheduler' | 'scheduleReadyCycle'>;

/** The time slice of a Ready cycle is divided into this many, so that one slow schema does not starve the others. */
const SLICES_PER_CYCLE = 4;

/** A validation that takes several cycles. It starts over if any of the other fields has changed. */
interface Unfinished {
  readonly steps: Work<Verdict>;
  readonly policies: Policies;
  readonly term: number;
  readonly verdictCount: number;
}

/**
 * Validates the leader's writes against the schemas before they enter the log. Writes under the same schema are
 * validated one at a time, and unrelated writes may overtake them.
 */
export class SchemaGate implements Gate {
  readonly #context: Context;
  readonly #time: Pick<ClusterTime, 'now'>;
  readonly #rules: Pick<RuleChangeGate, 'willBeDenied'>;
  readonly #lookahead: Lookahead;
  #outlineChange: Position = NO_ENTRY;
  /** The entries with withheld values that are not applied yet, by `retryIdOf`. */
  readonly #withheld = new Map<string, Position>();
  readonly #unfinished = new WeakMap<WriteRequest, Unfinished>();
  readonly #schemasByTransaction = new WeakMap<
    WriteRequest,
    { policies: Policies; schemas: readonly Policy[] }
  >();
  /** How many writes under each schema have been checked. Each of them may have changed its document. */
  readonly #verdictCounts = new WeakMap<Policy, number>();
  /** The schemas under which a write was deferred in this cycle. */
  readonly #busySchemas = new Set<Policy>();
  #slicesLeft = SLICES_PER_CYCLE;
  /** Undefined until a write needs validation. */
  #slice: Slice | undefined;
  /** Whether the last step of a validation was part of a dry run. */
  #isInDryRun = false;

  constructor(context: Context, time: Pick<ClusterTime, 'now'>, rules: Pick<RuleChangeGate, 'willBeDenied'>) {
    this.#context = context;
    this.#time = time;
    this.#rules = rules;
    this.#lookahead = new Lookahead(context);
  }

  startBatch({ proposals }: Pick<Batch, 'proposals'>): void {
    this.#lookahead.startBatch(proposals);
    if (this.#busySchemas.size > 0) this.#busySchemas.clear();
    this.#slicesLeft = SLICES_PER_CYCLE;
    this.#slice = undefined;
  }

  check(write: PendingWrite): Verdict {
    const { request } = write;
    if (this.#withheld.size > 0 && this.#awaitsFirstAttempt(request)) return DEFER;
    const schemas = this.#schemasOf(request);
    if (schemas.length === 0 && (request.op !== 'set-policy' || request.schema === undefined)) return PASS;
    const mustWait = this.#slicesLeft === 0 || schemas.some(schema => this.#busySchemas.has(schema));
    const verdict = mustWait ? DEFER : this.#resume(write, schemas);
    for (const schema of schemas) {
      if (verdict === DEFER) this.#busySchemas.add(schema);
      else if (verdict !== WAIT) this.#verdictCounts.set(schema, (this.#verdictCounts.get(schema) ?? 0) + 1);
    }
    const { store } = this.#context;
    if (verdict.type !== 'pass' || !store.policies.hasSecrets) return verdict;
    const command = () => commandOf(write, store, this.#time.now());
    return { type: 'pass', fields: withheldFields(store, request, verdict.fields, command) };
  }

  /** A retry is known as one, and has its values withheld too, only once the first attempt is applied. */
  #awaitsFirstAttempt(request: WriteRequest): boolean {
    const first = this.#withheld.get(retryIdOf(request));
    return first !== undefined && isInFlight(this.#context.state, first);
  }

  /** The schemas that a write affects. Cached for transactions, which can be large and are rechecked while deferred. */
  #schemasOf(request: WriteRequest): readonly Policy[] {
    const { policies } = this.#context.store;
    if (request.op !== 'txn' || policies.size === 0) return schemasAffectedBy(request, policies);
    const known = this.#schemasByTransaction.get(request);
    if (known?.policies === policies) return known.schemas;
    const schemas = schemasAffectedBy(request, policies);
    if (schemas.length > 0) this.#schemasByTransaction.set(request, { policies, schemas });
    return schemas;
  }

  /** Runs the validation of a write for the rest of the time slice. */
  #resume(write: PendingWrite, schemas: readonly Policy[]): Verdict {
    const { request } = write;
    const { store, state, scheduler, scheduleReadyCycle } = this.#context;
    const { policies } = store;
    const { term } = state;
    const verdictCount = schemas.reduce((sum, schema) => sum + (this.#verdictCounts.get(schema) ?? 0), 0);
    const known = this.#unfinished.get(request);
    const isCurrent =
      known?.policies === policies && known.term === term && known.verdictCount === verdictCount;
    const steps = isCurrent ? known.steps : this.#validate(write, schemas);
    this.#slice ??= scheduler.startSlice('validation', 1 / SLICES_PER_CYCLE);
    this.#isInDryRun = false;
    const step = this.#slice.advance(steps);
    if (step.done) {
      if (known !== undefined) this.#unfinished.delete(request);
      return step.value;
    }
    this.#unfinished.set(request, { steps, policies, term, verdictCount });
    this.#slicesLeft -= 1;
    this.#slice = undefined;
    scheduleReadyCycle();
    return this.#isInDryRun ? WAIT : DEFER;
  }

  onProposed({ request }: PendingWrite, command: Command, index: number): void {
    this.#lookahead.onProposed();
    if (writesOutline(request)) this.#outlineChange = { term: this.#context.state.term, index };
    if ('withheld' in command && request.session !== undefined)
      this.#withheld.set(retryIdOf(request), { term: this.#context.state.term, index });
  }

  onApplied(index: number): void {
    this.#lookahead.onApplied(index);
    if (this.#withheld.size === 0) return;
    for (const [id, position] of this.#withheld) {
      if (position.index > index) break;
      this.#withheld.delete(id);
      this.#context.scheduleReadyCycle();
    }
  }

  *#validate(write: PendingWrite, schemas: readonly Policy[]): Work<Verdict> {
    const { request, responder } = write;
    const { store } = this.#context;
    const { access, policies, level } = store;
    if (request.op === 'set-policy') {
      // Checking a schema is expensive, so check the user's permission first.
      const denial = access.checkPermission(responder.login, request);
      if (denial !== undefined) return { type: 'reject', failure: denial };
      const problem = yield* checkSchema(request.schema ?? '{}', level);
      if (problem === undefined) return PASS;
      const message = `the schema cannot be enforced: ${problem}`;
      return { type: 'reject', failure: failure('BAD_REQUEST', message, { field: 'schema' }) };
    }
    // The entry is still logged, since it may be the retry of a write whose result a session retains.
    if (this.#rules.willBeDenied(request, responder.login))
      return request.op === 'remove' ? PASS : { type: 'pass', fields: NOT_VALIDATED };
    // Under an outline, single keys too are checked on the result of the dry run. The store lacks a pending outline.
    const isExact =
      isInFlight(this.#context.state, this.#outlineChange) || involvesOutline(request, schemas, store);
    const checksKeysLater = (policy: Policy) => isExact && policy.isStandard === true;
    const schemasOf = (key: string) => policies.schemasOf(key).filter(policy => !checksKeysLater(policy));
    const violations = yield* findViolations(schemasOf, request);
    const findings: Findings | undefined = violations.length === 0 ? undefined : { violations };
    const documents = schemas.filter(policy => maySpanKeys(policy) || checksKeysLater(policy));
    if (documents.length === 0) return findings === undefined ? PASS : { type: 'pass', fields: findings };
    // Drop `dryRun`, so that such a transaction is validated against the changes that it would make.
    const { dryRun: _, ...fields } = commandOf(write, store, this.#time.now()) as Command & {
      readonly dryRun?: boolean;
    };
    const command = Object.assign(fields as Command, findings);
    const documentViolation = yield* this.#checkDocuments(
      command,
      documents,
      isExact ? exactViolations : addedViolations,
    );
    return { type: 'pass', fields: documentViolation === undefined ? findings : { documentViolation } };
  }

  /** The first rule of a document that a command would newly break, if it were the next entry in the log. */
  *#checkDocuments(
    command: Command,
    policies: readonly Policy[],
    check: typeof addedViolations,
  ): Work<Violation | undefined> {
    let checked: { readonly events: Revision; readonly violation: Violation | undefined } | undefined;
    for (;;) {
      const run = yield* this.#dryRun(command);
      const { lastIndex } = this.#lookahead;
      const events = run.events.filter(({ key }) => policies.some(policy => isInDocument(policy, key)));
      if (events.length === 0) return undefined;
      // Writes that overtook this one did not touch its documents, so if its effect is unchanged, so is the result.
      if (checked !== undefined && haveSameEffect(events, checked.events)) return checked.violation;
      const change = {
        before: keyViewOf(run.before),
        after: keyViewOf(run.after),
        keys: events.map(({ key }) => key),
      };
      let violation: Violation | undefined;
      for (const policy of policies) violation ??= (yield* check(policy, change, 1))[0];
      if (lastIndex === this.#lookahead.lastIndex) return violation;
      checked = { events, violation };
    }
  }

  /** Blocks all later writes during the dry run, which might otherwise never catch up with the log. */
  *#dryRun(command: Command): Work<DryRun> {
    const work = this.#lookahead.dryRun(command);
    for (let step = work.next(); ; step = work.next()) {
      this.#isInDryRun = step.done !== true;
      if (step.done) return step.value;
      yield;
    }
  }
}

function retryIdOf({ session, seq }: WriteRequest): string {
  return `${session} ${seq}`;
}

function haveSameEffect(first: Revision, second: Revision): boolean {
  return (
    first.length === second.length &&
    first.every(({ key, entry }, index) => {
      const other = second[index];
      const isLeasedAlike = (entry?.lease === undefined) === (other?.entry?.lease === undefined);
      return key === other?.key && entry?.value === other.entry?.value && isLeasedAlike;
    })
  );
}
