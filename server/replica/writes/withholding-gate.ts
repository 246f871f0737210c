import type { Position } from '../../../src/raft/log.ts';
import type { WriteRequest } from '../../../src/wire/ops.ts';
import type { Command } from '../../state/command-levels.ts';
import { isInFlight } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { ClusterTime } from '../leases/cluster-time.ts';
import { commandOf } from './command.ts';
import { type Batch, DEFER, type Gate, type Verdict } from './gates.ts';
import type { PendingWrite } from './pending-write.ts';
import type { SchemaGate } from './schema-gate.ts';
import { withheldFields } from './withheld-values.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'scheduleReadyCycle'>;

/** Keeps the secrets of a write that a schema rejects out of the log. It wraps `SchemaGate`, whose findings it needs. */
export class WithholdingGate implements Gate {
  readonly #context: Context;
  readonly #time: Pick<ClusterTime, 'now'>;
  readonly #schemas: SchemaGate;
  /** The entries with withheld values that are not applied yet, by `retryIdOf`. */
  readonly #withheld = new Map<string, Position>();

  constructor(context: Context, time: Pick<ClusterTime, 'now'>, schemas: SchemaGate) {
    this.#context = context;
    this.#time = time;
    this.#schemas = schemas;
  }

  startBatch(batch: Batch): void {
    this.#schemas.startBatch(batch);
  }

  check(write: PendingWrite): Verdict {
    const { request } = write;
    if (this.#withheld.size > 0 && this.#awaitsFirstAttempt(request)) return DEFER;
    const verdict = this.#schemas.check(write);
    const { store } = this.#context;
    if (verdict.type !== 'pass' || !store.policies.hasSecrets || !this.#schemas.appliesTo(request))
      return verdict;
    const command = () => commandOf(write, store, this.#time.now());
    return { type: 'pass', fields: withheldFields(store, request, verdict.fields, command) };
  }

  /** A retry is known as one, and has its values withheld too, only once the first attempt is applied. */
  #awaitsFirstAttempt(request: WriteRequest): boolean {
    const first = this.#withheld.get(retryIdOf(request));
    return first !== undefined && isInFlight(this.#context.state, first);
  }

  onProposed(write: PendingWrite, command: Command, index: number): void {
    const { request } = write;
    this.#schemas.onProposed(write, command, index);
    if ('withheld' in command && request.session !== undefined)
      this.#withheld.set(retryIdOf(request), { term: this.#context.state.term, index });
  }

  onSteppedDown(): void {
    this.#schemas.onSteppedDown();
  }

  onApplied(index: number): void {
    this.#schemas.onApplied(index);
    if (this.#withheld.size === 0) return;
    for (const [id, position] of this.#withheld) {
      if (position.index > index) break;
      this.#withheld.delete(id);
      this.#context.scheduleReadyCycle();
    }
  }
}

function retryIdOf({ session, seq }: WriteRequest): string {
  return `${session} ${seq}`;
}
