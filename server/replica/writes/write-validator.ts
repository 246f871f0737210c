import { addedViolations } from '../../../config/schema/document-validation.ts';
import { exactViolations, involvesOutline, writesOutline } from '../../../config/schema/exact-validation.ts';
import { maySpanKeys } from '../../../config/schema/policy-schemas.ts';
import { findViolations } from '../../../config/schema/write-validation.ts';
import type { Position, Proposal } from '../../../src/raft/log.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import { OPS } from '../../../src/wire/ops.ts';
import type { Command } from '../../state/command-levels.ts';
import type { Policies, Policy } from '../../state/policies.ts';
import { type Findings, schemasAffectedBy } from '../../state/violations.ts';
import type { Work } from '../../state/work.ts';
import { isInFlight, NO_ENTRY } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { ClusterTime } from '../leases/cluster-time.ts';
import { scratchBytesOf } from '../memory/write-costs.ts';
import { commandOf } from './command.ts';
import { checkDocuments } from './document-check.ts';
import { PASS, type Verdict } from './gates.ts';
import { Lookahead } from './lookahead.ts';
import type { PendingWrite } from './pending-write.ts';
import type { RuleChangeGate } from './rule-change-gate.ts';
import { NOT_VALIDATED } from './withheld-values.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'memory' | 'scheduleReadyCycle'>;

/** Finds the schema violations of a write, which are logged with it. `SchemaGate` decides when that work runs. */
export class WriteValidator {
  readonly #context: Context;
  readonly #time: Pick<ClusterTime, 'now'>;
  readonly #rules: Pick<RuleChangeGate, 'willBeDenied'>;
  readonly #lookahead: Lookahead;
  #outlineChange: Position = NO_ENTRY;
  readonly #schemasByTransaction = new WeakMap<
    WriteRequest,
    { policies: Policies; schemas: readonly Policy[] }
  >();

  constructor(context: Context, time: Pick<ClusterTime, 'now'>, rules: Pick<RuleChangeGate, 'willBeDenied'>) {
    this.#context = context;
    this.#time = time;
    this.#rules = rules;
    this.#lookahead = new Lookahead(context);
  }

  /** The schemas that a write affects. Cached for transactions, which can be large and are rechecked while deferred. */
  schemasOf(request: WriteRequest): readonly Policy[] {
    const { policies } = this.#context.store;
    if (request.op !== 'txn' || policies.size === 0) return schemasAffectedBy(request, policies);
    const known = this.#schemasByTransaction.get(request);
    if (known?.policies === policies) return known.schemas;
    const schemas = schemasAffectedBy(request, policies);
    if (schemas.length > 0) this.#schemasByTransaction.set(request, { policies, schemas });
    return schemas;
  }

  *validate(write: PendingWrite, schemas: readonly Policy[]): Work<Verdict> {
    const { request, responder } = write;
    const { store, state } = this.#context;
    const { policies } = store;
    // The entry is still logged, since it may be the retry of a write whose result a session retains.
    if (this.#rules.willBeDenied(request, responder.login))
      return OPS[request.op].writesValue ? { type: 'pass', fields: NOT_VALIDATED } : PASS;
    // Under an outline, single keys too are checked on the result of the dry run. The store lacks a pending outline.
    const isExact = isInFlight(state, this.#outlineChange) || involvesOutline(request, schemas, store);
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
    const check = checkDocuments(
      this.#lookahead,
      command,
      documents,
      isExact ? exactViolations : addedViolations,
    );
    const documentViolation = yield* this.#withScratchMemory(scratchBytesOf(request, store), check);
    return { type: 'pass', fields: documentViolation === undefined ? findings : { documentViolation } };
  }

  /** A dry run takes the memory that `MemoryGate` has found for the write itself. It must not count against that write. */
  *#withScratchMemory<Result>(bytes: number, work: Work<Result>): Work<Result> {
    for (;;) {
      this.#context.memory.noteScratchInUse(bytes);
      const step = work.next();
      if (step.done) return step.value;
      yield step.value;
    }
  }

  startBatch(proposals: readonly Proposal[]): void {
    this.#lookahead.startBatch(proposals);
  }

  onProposed(request: WriteRequest, index: number): void {
    this.#lookahead.onProposed();
    if (writesOutline(request)) this.#outlineChange = { term: this.#context.state.term, index };
  }

  onSteppedDown(): void {
    this.#lookahead.dropCopy();
  }

  onApplied(index: number): void {
    this.#lookahead.onApplied(index);
  }
}
