import { unlessNoRoom } from '../../../config/schema/load-guard.ts';
import { failure } from '../../../src/wire/errors.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import type { Command } from '../../state/command-levels.ts';
import type { Policies, Policy } from '../../state/policies.ts';
import type { Work } from '../../state/work.ts';
import type { ReplicaContext } from '../context.ts';
import type { Slice } from '../scheduler.ts';
import { logsLogins } from './command.ts';
import { type Batch, DEFER, type Gate, PASS, type Verdict, WAIT } from './gates.ts';
import { AWAITS_ENTRY, IN_DRY_RUN } from './lookahead.ts';
import { checkNewSchema } from './new-schema.ts';
import type { PendingWrite } from './pending-write.ts';
import type { WriteValidator } from './write-validator.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'memory' | 'scheduler' | 'scheduleReadyCycle'>;

/** The time slice of a Ready cycle is divided into this many, so that one slow schema does not starve the others. */
const SLICES_PER_CYCLE = 4;

/** A validation that takes several cycles. It starts over if any of the other fields has changed. */
interface Unfinished {
  readonly steps: Work<Verdict>;
  readonly policies: Policies;
  readonly term: number;
  readonly verdictCount: number;
  /** A dry run must have the fields of the command that is logged, or it may fail where that one succeeds. */
  readonly hasLogins: boolean;
}

/**
 * Runs the validations of the leader's writes in time slices, before the writes enter the log. Writes under the same
 * schema are validated one at a time, and unrelated writes may overtake them.
 */
export class SchemaGate implements Gate {
  readonly #context: Context;
  readonly #validator: WriteValidator;
  #unfinished = new WeakMap<WriteRequest, Unfinished>();
  /** How many writes under each schema have been checked. Each of them may have changed its document. */
  readonly #verdictCounts = new WeakMap<Policy, number>();
  /** The schemas under which a write was deferred in this cycle. */
  readonly #busySchemas = new Set<Policy>();
  #usedSlices = 0;
  /** Undefined until a write needs validation. */
  #slice: Slice | undefined;

  constructor(context: Context, validator: WriteValidator) {
    this.#context = context;
    this.#validator = validator;
  }

  startBatch({ proposals }: Pick<Batch, 'proposals'>): void {
    this.#validator.startBatch(proposals);
    if (this.#busySchemas.size > 0) this.#busySchemas.clear();
    this.#usedSlices = 0;
    this.#slice = undefined;
  }

  check(write: PendingWrite): Verdict {
    const { request } = write;
    const schemas = this.#validator.schemasOf(request);
    if (schemas.length === 0 && (request.op !== 'set-policy' || request.schema === undefined)) return PASS;
    const mustWait =
      this.#usedSlices >= this.#sliceCount || schemas.some(schema => this.#busySchemas.has(schema));
    const verdict = mustWait ? DEFER : this.#resume(write, schemas);
    for (const schema of schemas) {
      if (verdict === DEFER) this.#busySchemas.add(schema);
      else if (verdict !== WAIT) this.#verdictCounts.set(schema, (this.#verdictCounts.get(schema) ?? 0) + 1);
    }
    return verdict;
  }

  /** Each slice can leave a validation paused, so a node that is short of heap has fewer and longer ones. */
  get #sliceCount(): number {
    return Math.min(SLICES_PER_CYCLE, this.#context.memory.maxValidations);
  }

  /** Whether a schema covers any key that a write may change. */
  appliesTo(request: WriteRequest): boolean {
    return this.#validator.schemasOf(request).length > 0;
  }

  /** Runs the validation of a write for the rest of the time slice. */
  #resume(write: PendingWrite, schemas: readonly Policy[]): Verdict {
    const { request } = write;
    const { store, state, memory, scheduler, scheduleReadyCycle } = this.#context;
    const { policies } = store;
    const { term } = state;
    const verdictCount = schemas.reduce((sum, schema) => sum + (this.#verdictCounts.get(schema) ?? 0), 0);
    const hasLogins = logsLogins(store);
    const known = this.#unfinished.get(request);
    const isCurrent =
      known?.policies === policies &&
      known.term === term &&
      known.verdictCount === verdictCount &&
      known.hasLogins === hasLogins;
    // An outdated validation must not keep its copy of the store while the new one makes its own.
    if (known !== undefined && !isCurrent) {
      known.steps.return(DEFER);
      this.#forget(request);
    }
    if (!isCurrent && !memory.validations.mayStartWrite(request)) {
      memory.validations.awaitRoomForWrite(request, scheduleReadyCycle);
      return DEFER;
    }
    const steps = isCurrent ? known.steps : this.#start(write, schemas);
    this.#slice ??= scheduler.startSlice('validation', 1 / this.#sliceCount);
    let step = steps.next();
    while (!step.done && step.value !== AWAITS_ENTRY && !this.#slice.isOver()) step = steps.next();
    if (step.done) {
      this.#forget(request);
      return step.value;
    }
    this.#unfinished.set(request, { steps, policies, term, verdictCount, hasLogins });
    memory.validations.pauseWrite(request);
    // A dry run blocks all later writes, since it might otherwise never catch up with the log.
    if (step.value === AWAITS_ENTRY) return WAIT; // the lookahead schedules the next cycle
    this.#usedSlices += 1;
    this.#slice = undefined;
    scheduleReadyCycle();
    return step.value === IN_DRY_RUN ? WAIT : DEFER;
  }

  #forget(request: WriteRequest): void {
    this.#unfinished.delete(request);
    this.#context.memory.validations.endWrite(request);
  }

  #start(write: PendingWrite, schemas: readonly Policy[]): Work<Verdict> {
    const { request, responder } = write;
    const steps =
      request.op === 'set-policy'
        ? checkNewSchema(this.#context.store, request, responder.login)
        : this.#validator.validate(write, schemas);
    return unlessNoRoom(steps, message => ({ type: 'reject', failure: failure('NO_SPACE', message) }));
  }

  onProposed({ request }: PendingWrite, _command: Command, index: number): void {
    this.#validator.onProposed(request, index);
  }

  onSteppedDown(): void {
    this.#unfinished = new WeakMap();
    this.#validator.onSteppedDown();
  }

  onApplied(index: number): void {
    this.#validator.onApplied(index);
  }
}
