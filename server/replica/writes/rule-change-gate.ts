import type { Position } from '../../../src/raft/log.ts';
import type { OpName, WriteRequest } from '../../../src/wire/ops.ts';
import type { AccessRequest } from '../../state/access.ts';
import type { Command } from '../../state/command-levels.ts';
import type { PolicyRequest } from '../../state/policies.ts';
import { isInFlight, NO_ENTRY } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import { type Gate, PASS, type Verdict, WAIT } from './gates.ts';
import type { PendingWrite } from './pending-write.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'scheduleReadyCycle'>;

/** A permission can depend on which keys exist when the write is applied. Assuming none is the most permissive. */
const NO_KEYS = { isEmpty: () => true };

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

/**
 * A write must meet the policies that are in force at its own index, but the later gates see only the applied ones. So
 * after a policy change other writes wait until the leader has applied that change. A request that is going to be
 * denied delays nothing.
 */
export class RuleChangeGate implements Gate {
  readonly #context: Context;
  #policyChange: Position = NO_ENTRY;
  #accessChange: Position = NO_ENTRY;

  constructor(context: Context) {
    this.#context = context;
  }

  check(): Verdict {
    return isInFlight(this.#context.state, this.#policyChange) ? WAIT : PASS;
  }

  onProposed({ request, responder }: PendingWrite, _command: Command, index: number): void {
    if (request.op === 'set') return;
    const change = RULE_CHANGES[request.op];
    if (change === undefined || this.willBeDenied(request, responder.login)) return;
    const position = { term: this.#context.state.term, index };
    if (change === 'policy') this.#policyChange = position;
    else this.#accessChange = position;
  }

  onApplied(index: number): void {
    if (index === this.#policyChange.index) this.#context.scheduleReadyCycle();
  }

  /** Whether a write is certain to fail its permission check. False while a permission change is not applied yet. */
  willBeDenied(request: WriteRequest, login: number | undefined): boolean {
    const { state, store } = this.#context;
    if (isInFlight(state, this.#accessChange)) return false;
    return store.access.checkPermission(login, request, NO_KEYS) !== undefined;
  }
}
