/** How an operation is declared. The type of its request follows from its fields. */
import type { Outcome } from '../wire/reply.ts';
import type { FieldTypes, ValuesOf } from './field-types.ts';
import type { KeyReader, Keyspace } from './keyspace.ts';

/**
 * What a server does with a request:
 *
 * - A `write` is replicated, and runs on every node.
 * - A `read` runs on one node. From stage 5 on, that node first catches up with the leader.
 * - A `local` operation describes the node that gets it, and waits for no other.
 */
const KINDS = ['write', 'read', 'local'] as const;
export type Kind = (typeof KINDS)[number];

/** The fields that a node of a cluster adds to the replies to `status` and, unless it gives others, to `hello`. */
export interface NodeFields {
  readonly status?: object;
  readonly hello?: object;
}

export interface Operation<K extends Kind, Required extends FieldTypes, Optional extends FieldTypes> {
  readonly kind: K;
  readonly required?: Required;
  readonly optional?: Optional;
  /** The error message for a request whose fields are valid, but do not go together. */
  faultOf?(request: ValuesOf<Required> & Partial<ValuesOf<Optional>>): string | undefined;
  /** The effect. Only a write can change the keys. It must not use a clock or a random number, or the nodes diverge. */
  run(
    keys: K extends 'write' ? Keyspace : Readonly<KeyReader & Pick<Keyspace, 'entriesInRange' | 'size'>>,
    request: ValuesOf<Required> & Partial<ValuesOf<Optional>>,
    node: NodeFields,
  ): Outcome;
}

type NoFields = Record<never, never>;

export function operation<
  K extends Kind,
  Required extends FieldTypes = NoFields,
  Optional extends FieldTypes = NoFields,
>(declaration: Operation<K, Required, Optional>): Operation<K, Required, Optional> {
  // The build does not check types.
  if (!KINDS.includes(declaration.kind)) throw new Error(`an operation needs a kind: ${KINDS.join(', ')}`);
  return declaration;
}
