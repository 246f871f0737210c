import { plainParts } from '../../src/document/encrypted.ts';
import type { ListedPolicy } from '../../src/wire/policy-ops.ts';
import type { Call, Fields } from '../call.ts';
import { ClientError, errorForCall, hasCode, localError } from '../errors.ts';
import type { Reply } from '../link.ts';
import type { ClientContext } from '../recipes/context.ts';
import { PlainValueChecker } from './check-plain-values.ts';
import { encryptRequest, violationError } from './encrypt-request.ts';
import { EncryptedPrefixes } from './encrypted-prefixes.ts';
import { distinctPolicies, PolicyLoader } from './policy-loader.ts';
import { valueFieldsOf } from './value-fields.ts';

interface Rules {
  readonly policies: readonly ListedPolicy[];
  readonly checker: PlainValueChecker;
}

/**
 * Encrypts requests while they wait in the outbox, so that they keep their place in it.
 *
 * It works in batches. The requests of a batch share one read of their policies. That read starts after all of them
 * were made, so no value is encrypted for a recipient that had been removed by then.
 */
export class RequestEncrypter {
  readonly prefixes: EncryptedPrefixes;
  readonly #context: ClientContext;
  readonly #loader: PolicyLoader;
  #phase: 'idle' | 'loading' | 'encrypting' = 'idle';
  #batch: ReadonlySet<Call> = new Set();
  /** The policy changes of this client that are in flight. A read could overtake them. */
  #policyChanges: Call[] = [];

  constructor(context: ClientContext, logsIn: boolean) {
    this.prefixes = new EncryptedPrefixes(logsIn);
    this.#context = context;
    this.#loader = new PolicyLoader(context, this.prefixes);
  }

  get isLoading(): boolean {
    return this.#phase === 'loading';
  }

  observeStatus(status: Reply): void {
    this.prefixes.observeStatus(status);
    this.#loader.forgetNode();
  }

  /** Whether a call has values that must be checked against the policies before it is sent. */
  holds(call: Call): boolean {
    if (call.encryption === 'rejected') return true;
    // A write that may have been applied must be repeated exactly.
    if (call.encryption !== 'unchecked' || call.unansweredBy !== undefined) return false;
    return this.prefixes.concerns(call.op, call.fields);
  }

  /** Under an encrypting prefix, a request that is too long has the same error before and after its encryption. */
  explainRejection(op: string, fields: Fields, error: unknown): unknown {
    const isEncrypted = valueFieldsOf(op, fields).some(
      ({ key }) => this.prefixes.prefixOf(key) !== undefined,
    );
    return isEncrypted ? explainLength(op, error) : error;
  }

  onSent(call: Call): void {
    if (isPolicyChange(call)) this.#policyChanges = [...this.#policyChanges.filter(isUnsettled), call];
  }

  /**
   * Whether the exchange must not time a call out now. The reads of a batch end at its earliest deadline, with a better
   * error, and the time that encryption takes does not count.
   */
  keepsWaiting(call: Call): boolean {
    return this.#batch.has(call) || (this.#phase === 'encrypting' && call.isOrdered);
  }

  /**
   * Starts a batch with the queued calls that are held, unless that is not possible yet. `onEnd` gets the milliseconds
   * that encryption took.
   */
  startBatch(queued: readonly Call[], onEnd: (workMs: number) => void): void {
    if (this.#phase !== 'idle' || this.prefixes.knowledge === 'pending') return;
    if (this.#policyChanges.some(isUnsettled)) return;
    const batch: Call[] = [];
    for (const call of queued) {
      if (call.isSettled) continue;
      if (isPolicyChange(call)) break;
      if (this.holds(call)) batch.push(call);
    }
    if (batch.length === 0) return;
    this.#phase = 'loading';
    this.#batch = new Set(batch);
    void this.#run(batch).then(workMs => {
      this.#phase = 'idle';
      this.#batch = new Set();
      onEnd(workMs);
    });
  }

  async #run(batch: readonly Call[]): Promise<number> {
    const clock = this.#context.awakeClock;
    const deadline = batch.reduce(
      (earliest, call) => Math.min(earliest, call.deadline),
      Number.POSITIVE_INFINITY,
    );
    let rules: Rules;
    try {
      rules = await this.#loadRules(batch, deadline);
    } catch (error) {
      // After a transient error, calls with a later deadline join the next batch.
      const isTransient = error instanceof ClientError && (error.retry || error.code === 'TIMEOUT');
      for (const call of batch.filter(isUnsettled))
        if (!isTransient || call.deadline <= Math.max(deadline, clock.now()))
          call.fail(error instanceof ClientError ? errorForCall(call, error) : (error as ClientError));
      return 0;
    }
    this.#phase = 'encrypting';
    const startedAt = clock.now();
    for (const call of batch) {
      if (call.isSettled) continue;
      await encryptCall(call, rules).catch(error => call.isSettled || call.fail(error));
    }
    return clock.now() - startedAt;
  }

  /** Schemas are large, so they are read only for the values that will be encrypted. */
  async #loadRules(batch: readonly Call[], deadline: number): Promise<Rules> {
    const options = () => ({ timeout: Math.max(1, Math.ceil(deadline - this.#context.awakeClock.now())) });
    const values = batch.flatMap(({ op, fields, encryption }) =>
      valueFieldsOf(op, fields).filter(({ key }) => encryption === 'rejected' || this.prefixes.covers(key)),
    );
    const secretKeys = (policies: readonly ListedPolicy[]) =>
      values.filter(({ key, value }) => plainParts(policies, key, value).length > 0).map(({ key }) => key);

    let policies = await this.#loader.withoutSchemas(
      values.map(({ key }) => key),
      options,
    );
    const omitted = policies.filter(({ hasSchema }) => hasSchema);
    const checkedKeys = secretKeys(policies).filter(key =>
      omitted.some(({ prefix }) => `${key}/`.startsWith(prefix)),
    );
    if (checkedKeys.length > 0)
      policies = distinctPolicies([...policies, ...(await this.#loader.withSchemas(checkedKeys, options))]);
    const checker = await PlainValueChecker.load(this.#context, policies, secretKeys(policies), options);
    return { policies, checker };
  }
}

async function encryptCall(call: Call, { policies, checker }: Rules): Promise<void> {
  const { op } = call;
  const { fields, violation } = await encryptRequest(policies, checker, op, call.fields);
  if (violation !== undefined && op !== 'validate') throw violationError(op, violation);
  try {
    if (fields !== call.fields) call.replaceFields(fields);
  } catch (error) {
    throw explainLength(op, error);
  }
  call.violation = violation;
  call.encryption = call.encryption === 'rejected' ? 'rechecked' : 'checked';
}

function explainLength(op: string, error: unknown): unknown {
  if (!hasCode(error, 'LINE_TOO_LONG')) return error;
  const message = 'the request is too large once its values are encrypted; split it up';
  return localError('TOO_LARGE', message, { op, cause: error }, { limit: error.failure.limit });
}

function isPolicyChange({ op }: Call): boolean {
  return op === 'set-policy' || op === 'remove-policy';
}

function isUnsettled(call: Call): boolean {
  return !call.isSettled;
}
