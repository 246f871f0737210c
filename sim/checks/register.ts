/** The precondition of a write: the key's mod revision (0: absent), or its absence. */
export type Condition = { readonly mod: number } | { readonly absent: true };

export type Action =
  | { readonly op: 'get' }
  | { readonly op: 'set'; readonly value: string; readonly if?: Condition }
  | { readonly op: 'remove'; readonly if?: Condition };

/** What the client observed. Fields that it did not observe are omitted, and not checked. */
export type Result =
  | Success
  /** The condition failed; `mod` is the key's actual mod revision. */
  | { readonly kind: 'conflict'; readonly mod?: number }
  /** The operation had no effect and never will. */
  | { readonly kind: 'failed' }
  /** The operation may take effect at any time after its invocation, or never. */
  | { readonly kind: 'unknown' };

export interface Success {
  readonly kind: 'ok';
  /** For a get: null when the key is absent. */
  readonly value?: string | null;
  /** For a get or a set: 0 when the key is absent. */
  readonly mod?: number;
  /** For a remove: the number of removed keys. */
  readonly removed?: number;
}

/** One operation as its client saw it. All times come from one clock, and only their order matters. */
export interface Operation {
  readonly key: string;
  readonly client: string;
  readonly action: Action;
  readonly invoked: number;
  /** When the client got the result; irrelevant if the outcome is unknown. */
  readonly returned: number;
  readonly result: Result;
}

/** The state of one key between two operations. */
export interface Register {
  /** Null while the key is absent. */
  readonly value: string | null;
  /** The mod revision. Undefined if no client observed it, in which case it is only known to exceed `floor`. */
  readonly mod: number | undefined;
  /** A lower bound: every later revision is greater than this. */
  readonly floor: number;
  /** The last write has an unknown outcome, and no operation has observed it since. */
  readonly isUnobserved: boolean;
}

export const EMPTY_REGISTER: Register = { value: null, mod: 0, floor: 0, isUnobserved: false };

/** The register after an operation, or undefined if the operation's result is impossible in this state. */
export function applyOperation(register: Register, { action, result }: Operation): Register | undefined {
  switch (result.kind) {
    case 'failed':
      return register;
    case 'conflict':
      return applyConflict(register, action, result.mod);
    case 'unknown':
      return applySuccess(register, action, undefined);
    case 'ok':
      return applySuccess(register, action, result);
  }
}

/** The register with `mod` pinned to this value; undefined if that is impossible. */
function withKnownMod(register: Register, mod: number | undefined): Register | undefined {
  if (mod === undefined || register.mod === mod) return register;
  if (register.mod !== undefined || mod <= register.floor) return undefined;
  return { ...register, mod, floor: mod };
}

function markObserved(register: Register | undefined): Register | undefined {
  return register?.isUnobserved ? { ...register, isUnobserved: false } : register;
}

function assumeCondition(register: Register, condition: Condition): Register | undefined {
  if ('mod' in condition) return withKnownMod(register, condition.mod);
  return register.value === null ? register : undefined;
}

function applyConflict(register: Register, action: Action, mod: number | undefined): Register | undefined {
  const condition = action.op === 'get' ? undefined : action.if;
  if (condition === undefined) throw new Error(`a ${action.op} without a condition cannot conflict`);
  const observed = markObserved(withKnownMod(register, mod));
  if (observed === undefined) return undefined;
  if ('absent' in condition) return observed.value === null ? undefined : observed;
  return observed.mod === condition.mod ? undefined : observed;
}

/** Applies an operation that took effect. `success` is undefined if the client never learned the outcome. */
function applySuccess(
  register: Register,
  action: Action,
  success: Success | undefined,
): Register | undefined {
  if (action.op === 'get') {
    if (success === undefined) return register;
    const isSame = success.value === undefined || success.value === register.value;
    return isSame ? markObserved(withKnownMod(register, success.mod)) : undefined;
  }
  const isBlindWrite = action.if === undefined && success?.removed === undefined;
  // Prune: skipping the unobserved write gives the same state, and leaves that write free to take effect later.
  if (isBlindWrite && register.isUnobserved) return undefined;
  const before = action.if === undefined ? register : assumeCondition(register, action.if);
  if (before === undefined) return undefined;
  const isUnobserved = success === undefined;
  if (action.op === 'set') {
    if (success?.mod !== undefined && success.mod <= before.floor) return undefined;
    return { value: action.value, mod: success?.mod, floor: success?.mod ?? before.floor, isUnobserved };
  }
  if (success?.removed !== undefined && success.removed !== (before.value === null ? 0 : 1)) return undefined;
  return { value: null, mod: 0, floor: before.floor, isUnobserved };
}
