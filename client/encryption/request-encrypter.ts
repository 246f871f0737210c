import { plainParts } from '../../config/document/encrypted.ts';
import { policiesNear } from '../../config/document/policy-index.ts';
import type { ListedPolicy } from '../../src/wire/policy-ops.ts';
import type { Call, Fields } from '../connection/call.ts';
import type { EncryptionGate } from '../connection/encryption-gate.ts';
import type { Reply } from '../connection/link.ts';
import type { ClientContext } from '../context/context.ts';
import { ClientError, errorForCall, hasCode, localError } from '../errors.ts';
import type { CallOptions } from '../options.ts';
import { PlainValueChecker } from './check-plain-values.ts';
import { CONCURRENT_VALUES, encryptRequest, violationError } from './encrypt-request.ts';
import { EncryptedPrefixes } from './encrypted-prefixes.ts';
import { ExcusedTime, isTransient } from './excused-time.ts';
import { distinctPolicies, PolicyLoader } from './policy-loader.ts';
import { valueFieldsOf, valueKeysOf } from './value-fields.ts';
import { findOvertakers } from './write-order.ts';

interface Rules {
  readonly policies: readonly ListedPolicy[];
  readonly checker: PlainValueChecker;
}

interface Write {
  readonly call: Call;
  readonly secretCount: number;
  /** Resolves once its outlines are read, or with false if a read has failed. */
  readonly staysInBatch: Promise<boolean>;
}

/**
 * Encrypts requests while they wait in `HeldWrites` or the outbox, so that they keep their place.
 *
 * It works in batches. The requests of a batch share one read of their policies. That read starts after all of them
 * were made, so no value is encrypted for a recipient that had been removed by then. One batch reads policies at a time,
 * but several may read outlines and encrypt, so that a large batch does not hold up the next.
 */
export class RequestEncrypter implements EncryptionGate {
  readonly prefixes: EncryptedPrefixes;
  readonly excusedTime: ExcusedTime;
  readonly #clock: ClientContext['awakeClock'];
  readonly #reader: Pick<ClientContext, 'request'>;
  readonly #loader: PolicyLoader;
  #isLoading = false;
  /** The calls of all batches that have yet to be encrypted. */
  readonly #batchedCalls = new Set<Call>();
  readonly #blindlyHeldCalls = new WeakSet<Call>();
  /** The policy changes of this client that are in flight. A read could overtake them. */
  #policyChanges: Call[] = [];

  constructor(context: ClientContext, logsIn: boolean) {
    this.prefixes = new EncryptedPrefixes(logsIn);
    this.excusedTime = new ExcusedTime(context);
    this.#clock = context.awakeClock;
    this.#reader = { request: (...args) => this.excusedTime.afterRead(context.request(...args)) };
    this.#loader = new PolicyLoader(this.#reader, this.prefixes);
  }

  get isLoading(): boolean {
    return this.#isLoading;
  }

  observeStatus(status: Reply): void {
    this.prefixes.observeStatus(status);
  }

  /** Whether a call has values that must be checked against the policies before it is sent. */
  holds(call: Call): boolean {
    if (call.encryption === 'claimed' || call.encryption === 'rejected' || this.isInBatch(call)) return true;
    // A write that may have been applied must be repeated exactly.
    if (call.encryption !== 'unchecked' || call.mayBeApplied) return false;
    if (this.prefixes.coversNothing) return false;
    const { read, forward }: Fields = this.prefixes.knowledge === 'unknown' ? call.parseFields() : {};
    return valueKeysOf(call).some(key => this.prefixes.covers(key, read === 'stale' || forward === false));
  }

  /** Like `holds`, but the call is then checked even if the prefixes turn out not to concern it. */
  claim(call: Call): boolean {
    if (!this.holds(call)) return false;
    if (call.encryption !== 'unchecked') return true;
    call.encryption = 'claimed';
    // A secret needs more round trips than other writes, so the wait for a connection and a session does not count.
    if (this.prefixes.knowledge === 'known') call.deadline = this.#clock.now() + call.timeout;
    else this.#blindlyHeldCalls.add(call);
    return true;
  }

  isHeldBlindly(call: Call): boolean {
    return this.#blindlyHeldCalls.has(call);
  }

  /** Until the prefixes are known, any write may turn out to need no encryption, so all keep their place. */
  findOvertakers(queued: readonly Call[], now: number): ReadonlySet<Call> {
    return this.prefixes.knowledge === 'known' ? findOvertakers(queued, this, now) : new Set();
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

  /** The exchange must not time such a call out. The reads of its batch time out instead, with a better error. */
  isInBatch(call: Call): boolean {
    return this.#batchedCalls.has(call);
  }

  /** Starts a batch with the queued calls that are held and in no batch, unless that is not possible yet. */
  startBatch(queued: readonly Call[], resume: () => void): void {
    if (this.#isLoading || this.prefixes.knowledge === 'pending') return;
    if (this.#policyChanges.some(isUnsettled)) return;
    const batch: Call[] = [];
    for (const call of queued) {
      if (call.isSettled) continue;
      if (isPolicyChange(call)) break;
      if (!this.isInBatch(call) && this.claim(call)) batch.push(call);
    }
    if (batch.length === 0) return;
    for (const call of batch) this.#batchedCalls.add(call);
    void this.excusedTime.duringBatch(() => this.#run(batch, resume));
  }

  async #run(batch: readonly Call[], resume: () => void): Promise<void> {
    const mostUrgent = batch.reduce((first, call) => (call.deadline < first.deadline ? call : first));
    // Each read may take as long as the most urgent call has left.
    const options = { timeout: Math.max(1, Math.ceil(mostUrgent.deadline - this.excusedTime.now)) };
    this.#isLoading = true;
    const policies = await this.#loadPolicies(batch, options).catch(error =>
      this.#drop(batch, mostUrgent, error),
    );
    this.#isLoading = false;
    if (policies === undefined) return resume();
    const checker = new PlainValueChecker(this.#reader, policies, options);
    const writes = batch.map(call => {
      const keys = secretKeysOf(call, policies);
      const staysInBatch = checker.readOutlines(call, keys).then(
        () => true,
        error => this.#drop([call], mostUrgent, error) ?? false,
      );
      return { call, secretCount: keys.length, staysInBatch };
    });
    for (const [secretCount, sameSized] of bySecretCount(writes)) {
      const groupLength = Math.max(1, Math.floor(CONCURRENT_VALUES / Math.max(1, secretCount)));
      for (let start = 0; start < sameSized.length; start += groupLength)
        await this.#encrypt(sameSized.slice(start, start + groupLength), { policies, checker });
      resume();
    }
  }

  async #encrypt(group: readonly Write[], rules: Rules): Promise<void> {
    const calls: Call[] = [];
    for (const { call, staysInBatch } of group) if (await staysInBatch) calls.push(call);
    if (calls.length === 0) return;
    const encrypt = async (call: Call) =>
      call.isSettled || encryptCall(call, rules).catch(error => call.isSettled || call.fail(error));
    await this.excusedTime.duringEncryption(() => Promise.all(calls.map(encrypt)));
    for (const call of calls) this.#batchedCalls.delete(call);
  }

  /** Takes calls out of their batch after a failed read. If the error is transient, those with time left join the next. */
  #drop(calls: readonly Call[], mostUrgent: Call, error: unknown): undefined {
    const cutoff = Math.max(mostUrgent.deadline, this.excusedTime.now);
    for (const call of calls) {
      this.#batchedCalls.delete(call);
      if (!call.isSettled && (!isTransient(error) || call.deadline <= cutoff))
        call.fail(error instanceof ClientError ? errorForCall(call, error) : (error as ClientError));
    }
  }

  /** Schemas are large, so they are read only for the values that will be encrypted. */
  async #loadPolicies(batch: readonly Call[], options: CallOptions): Promise<ListedPolicy[]> {
    const keys = batch.flatMap(call =>
      valueKeysOf(call).filter(key => call.encryption === 'rejected' || this.prefixes.covers(key)),
    );
    const policies = await this.#loader.withoutSchemas(keys, options);
    const omitted = policies.filter(({ hasSchema }) => hasSchema);
    const checkedKeys = batch
      .flatMap(call => secretKeysOf(call, policies))
      .filter(key => policiesNear(omitted, key).some(({ prefix }) => `${key}/`.startsWith(prefix)));
    if (checkedKeys.length === 0) return policies;
    return distinctPolicies([...policies, ...(await this.#loader.withSchemas(checkedKeys, options))]);
  }
}

function secretKeysOf(call: Call, policies: readonly ListedPolicy[]): string[] {
  const values = valueFieldsOf(call.op, call.parseFields());
  return values.filter(({ key, value }) => plainParts(policies, key, value).length > 0).map(({ key }) => key);
}

/** The fewest secrets come first, so that an urgent write waits for no large one or its outlines. */
function bySecretCount(writes: readonly Write[]): [secretCount: number, writes: Write[]][] {
  const groups = new Map<number, Write[]>();
  for (const write of writes) {
    const group = groups.get(write.secretCount) ?? [];
    group.push(write);
    groups.set(write.secretCount, group);
  }
  return [...groups].sort(([a], [b]) => a - b);
}

async function encryptCall(call: Call, { policies, checker }: Rules): Promise<void> {
  const { op } = call;
  const plainFields = call.parseFields();
  const { fields, violation } = await encryptRequest(policies, checker, op, plainFields);
  if (violation !== undefined && op !== 'validate') throw violationError(op, violation);
  try {
    if (fields !== plainFields) call.replaceFields(fields);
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
