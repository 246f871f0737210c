import type { Failure } from '../../src/wire/errors.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import type { KeyOp } from '../../src/wire/key-ops.ts';
import { isOfKind, OPS, type Request, type RequestOf, type WriteRequest } from '../../src/wire/ops.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import type { Outcome, Success } from '../../src/wire/reply.ts';
import { PASSWORD_KEY } from '../generator/secrets.ts';
import { type KeyRead, MAX_PAYLOAD_BYTES, readKeys, repliesWithoutLeased } from '../model/reads.ts';
import { abbreviate, matches } from '../model/replies.ts';
import { type Ledger, markOf } from './ledger.ts';
import { checkChanges } from './read-checks.ts';
import { NO_EXCEPTION_PROPERTY, violated } from './violation.ts';

/** Errors that only the store returns. Each proves that the write was in the log. */
const STORE_ERROR_CODES: ReadonlySet<string> = new Set([
  'CONFLICT',
  'LEASE_NOT_FOUND',
  'SESSION_EXPIRED',
  'BAD_REQUEST',
  'TOO_LARGE',
  'KEY_NOT_FOUND',
  'LEASE_EXISTS',
  'FUTURE_REV',
  'LIMIT_REACHED',
]);

/**
 * Checks each reply of a node against the ledger. Every reply has a revision, and the ledger knows the state at each
 * revision. A reply is correct if it shows that state, the revision is committed, and the revision is not lower than any
 * that a client had seen when the request was sent. The last rule is an online check of linearizability.
 */
export class ReplyChecker {
  readonly #ledger: Ledger;
  #highestSeenRev = 0;
  /** Leases and sessions that were granted to a client. */
  readonly #assignedIds = new Set<string>();

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  /** The lowest revision that the reply to a new request may have. */
  get minRev(): number {
    return this.#highestSeenRev;
  }

  /**
   * Checks the reply to a request that was sent at `sentAt` microseconds. Returns the revision that the client will
   * know when the reply arrives.
   */
  checkReply(node: string, request: Request, outcome: Outcome, minRev: number, sentAt: number): number {
    if (!outcome.ok && outcome.error.code === 'INTERNAL')
      violated(NO_EXCEPTION_PROPERTY, `${node}: ${outcome.error.message}`);
    // Skip the operation that only the next version has.
    if (!Object.hasOwn(OPS, request.op)) return 0;
    if (request.op === 'renew' && request.session === undefined && outcome.ok)
      return this.#checkRenewal(node, request, outcome, minRev, sentAt);
    if ('isReadOnly' in request) return 0;
    if (request.op === 'changes' && outcome.ok)
      checkChanges(this.#ledger.model, request, outcome as ReplyOf<'changes'>);
    if (isOfKind(request, 'change')) return this.#checkWrite(node, request, outcome, minRev);
    const readsKeys = request.op === 'get' || request.op === 'list' || request.op === 'range';
    return readsKeys && outcome.ok ? this.#checkRead(node, request, outcome, minRev) : 0;
  }

  /** Called when a reply has reached its client. */
  markSeen(rev: number): void {
    this.#highestSeenRev = Math.max(this.#highestSeenRev, rev);
  }

  #checkRead(node: string, request: KeyRead, outcome: Success, minRev: number): number {
    const { model } = this.#ledger;
    const { rev } = outcome;
    if (rev > model.rev)
      violated('nothing is shown before it is committed', `${node} shows revision ${rev} of ${model.rev}`);
    const expected = { fields: readKeys(model.keys, request, rev, MAX_PAYLOAD_BYTES) };
    const omitsLeasedKeys = (): boolean => {
      const { entries = [] } = outcome as { readonly entries?: readonly { readonly key: string }[] };
      const shownKeys = new Set(entries.map(({ key }) => key));
      for (const fields of repliesWithoutLeased(model.keys, request, rev, MAX_PAYLOAD_BYTES, shownKeys))
        if (matches(outcome, { fields })) return true;
      return false;
    };
    if (!matches(outcome, expected) && !omitsLeasedKeys()) {
      const message = `${node} at ${rev}: ${abbreviate(request)} got ${abbreviate(outcome)}, not ${abbreviate(expected)}`;
      violated('a read shows the store as it was', message);
    }
    if (request.read === 'stale') return 0;
    if (rev < minRev) {
      violated(
        'linearizable reads',
        `${node} shows ${JSON.stringify(request)} at revision ${rev}, when ${minRev} had been shown before`,
      );
    }
    return rev;
  }

  /** A renewal may have no entry. Either way, the ledger then holds the cluster to what the reply has promised. */
  #checkRenewal(
    node: string,
    request: RequestOf<'renew'>,
    outcome: Success,
    minRev: number,
    sentAt: number,
  ): number {
    const { rev, ttl, ttls = [ttl] } = outcome as Success & { readonly ttls?: readonly unknown[] };
    const ids = request.leases ?? [request.lease as LeaseId];
    const isLogged = this.#ledger.candidatesFor(request).some(({ effect }) => matches(outcome, effect.reply));
    if (rev < minRev || rev > this.#ledger.model.rev)
      violated(
        'linearizable writes',
        `${node} renewed at revision ${rev}, when ${minRev} had been shown before`,
      );
    for (const [position, id] of ids.entries())
      if (ttls[position] !== 0 || !isLogged) this.#ledger.promiseLease(id, ttls[position], sentAt);
    return rev;
  }

  #checkWrite(node: string, request: WriteRequest, outcome: Outcome, minRev: number): number {
    const mark = markOf(request);
    if (!outcome.ok && outcome.error.code === 'UNAUTHENTICATED') {
      // The write was rejected either before it was appended or when it was applied. Either way it has no effect.
      if (mark !== undefined && request.session === undefined) this.#ledger.deny(mark);
      return 0;
    }
    if (!outcome.ok && (!STORE_ERROR_CODES.has(outcome.error.code) || outcome.error.retry)) {
      // A write in a session may be sent several times, and another attempt may have been applied.
      const isFinal = outcome.error.definite && request.session === undefined;
      if (isFinal && mark !== undefined) this.#ledger.forbid(mark, outcome.error.code);
      return 0;
    }
    if (!outcome.ok && this.#mayBeUnlogged(request, outcome.error)) return 0;
    const name = mark ?? abbreviate(request);
    const candidates = this.#ledger.candidatesFor(request);
    if (candidates.length === 0) {
      violated(
        'nothing is acknowledged before it is committed',
        `${node} replied to ${name}: ${abbreviate(outcome)}`,
      );
    }
    const matching = candidates.filter(({ effect }) => matches(outcome, effect.reply));
    if (matching.length === 0) {
      const entries = candidates.map(({ index, effect }) => `entry ${index} did ${abbreviate(effect)}`);
      violated(
        'the applied state is a function of the log alone',
        `${node} replied to ${name}: ${abbreviate(outcome)}, but ${entries.join('; ')}`,
      );
    }
    if (mark === undefined && outcome.ok) this.#checkAssignedId(node, request, outcome);
    const rev = Math.max(...matching.map(({ effect }) => effect.rev));
    const mayBeUnloggedRetry = request.session !== undefined && this.#mayHavePlainText(request);
    if (rev < minRev && !mayBeUnloggedRetry) {
      const message = `${name} took effect at revision ${rev}, when ${minRev} had been shown before`;
      violated('linearizable writes', message);
    }
    return rev;
  }

  /** The leader keeps plain text for encrypted keys out of the log. It then replies for the session too. */
  #mayBeUnlogged(request: WriteRequest, { code, field, rule }: Failure): boolean {
    const isFoundByLeader = code === 'SESSION_EXPIRED' || code === 'LEASE_NOT_FOUND' || field === 'seq';
    return (rule === 'encrypt' || isFoundByLeader) && this.#mayHavePlainText(request);
  }

  #mayHavePlainText(request: WriteRequest): boolean {
    return this.#ledger.model.policies.hasEverEncrypted && mayConcernEncryptedKey(request);
  }

  /** Requests for a lease or a session can have equal payloads. Each must still get a unique id. */
  #checkAssignedId(node: string, request: WriteRequest, outcome: Success): void {
    if (request.op !== 'session' && (request.op !== 'grant' || request.lease !== undefined)) return;
    const id = request.op === 'grant' ? `lease ${outcome.lease}` : `session ${outcome.session}`;
    if (this.#assignedIds.has(id)) violated('ids are unique', `${node} assigned ${id} twice`);
    this.#assignedIds.add(id);
  }
}

/** A condition on a range may compare an encrypted key with its value. */
function mayConcernEncryptedKey(write: WriteRequest | KeyOp): boolean {
  const conditions = ('if' in write && write.if) || [];
  if (conditions.some(({ to, value }) => to !== undefined && value !== undefined)) return true;
  if (write.op === 'txn') return [...write.then, ...(write.else ?? [])].some(mayConcernEncryptedKey);
  return write.op === 'set' && write.key === PASSWORD_KEY;
}
