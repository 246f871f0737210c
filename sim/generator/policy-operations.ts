import { MAX_WRITE_MESSAGE_BYTES } from '../../src/wire/limits.ts';
import type { RequestOf, WriteRequest } from '../../src/wire/ops.ts';
import type { Rng } from '../core/rng.ts';
import type { Model } from '../model/model.ts';
import type { ModelSchema } from '../model/schemas.ts';
import { type KeyOperations, listOf, sometimes, weighted } from './key-operations.ts';
import { ENCRYPTED_GLOB, RECIPIENT } from './secrets.ts';

const MESSAGES = ['', 'raise the page size', 'zwölf\n"😀"', '\u0001'.repeat(MAX_WRITE_MESSAGE_BYTES)];
const PROPERTY_NAMES = ['a/1', 'a/2', 'a/count', 'b', 'n', '1', '2', 'count', 'x'];
const GLOBS = ['*', 'db/password', 'tls/**', 'ü'];

/** Generates the requests about policies, and the messages of writes. */
export class PolicyOperations {
  readonly #rng: Rng;
  readonly #model: Model;
  readonly #keys: KeyOperations;
  readonly #root: string;

  constructor(rng: Rng, model: Model, keys: KeyOperations, root: string) {
    this.#rng = rng;
    this.#model = model;
    this.#keys = keys;
    this.#root = root;
  }

  write(): WriteRequest {
    return weighted<WriteRequest>(this.#rng, [
      [4, () => this.#setPolicy()],
      [1, () => ({ op: 'remove-policy', prefix: this.#prefix(0.9) })],
      [0.5, () => ({ op: 'purge', prefix: this.#prefix(0.2) })],
      [0.5, () => ({ op: 'purge', key: this.#keys.key() })],
    ]);
  }

  list(): RequestOf<'policies'> {
    const rng = this.#rng;
    return {
      op: 'policies',
      ...sometimes(rng, 0.5, () => ({ prefix: this.#prefix(0.3) })),
      ...sometimes(rng, 0.3, () => ({ after: this.#prefix(0.7) })),
      ...sometimes(rng, 0.5, () => {
        const limit = rng.between(1, 3);
        return { limit, ...(limit === 3 && { omitSchemas: true }) };
      }),
    };
  }

  message(): { readonly message: string } | undefined {
    return sometimes(this.#rng, 0.15, () => ({ message: this.#rng.pick(MESSAGES) }));
  }

  #setPolicy(): WriteRequest {
    const rng = this.#rng;
    const prefix = this.#prefix(0.4).toWellFormed();
    const settings = {
      // Other clients write outside the root, and expect their writes to succeed.
      ...sometimes(rng, prefix.startsWith(this.#root) ? 0.35 : 0, () => ({
        schema: JSON.stringify(this.#directory(2)),
      })),
      ...sometimes(rng, 0.7, () => ({ keepVersions: rng.pick([1, 2, 3, 5, 1_000]) })),
      ...sometimes(rng, 0.3, () => ({ sensitive: listOf(rng.between(1, 3), () => rng.pick(GLOBS)) })),
      ...sometimes(rng, 0.2, () => ({ keepLeased: rng.chance(0.7) })),
      ...sometimes(rng, 0.2, () => ({ partial: rng.chance(0.7) })),
      ...sometimes(rng, 0.2, () => ({ encrypt: [ENCRYPTED_GLOB], recipients: [RECIPIENT] })),
      ...sometimes(rng, 0.1, () => ({ pinned: [rng.pick(GLOBS)] })),
    };
    const unset = (['keepVersions', 'sensitive', 'schema', 'partial', 'keepLeased'] as const).filter(
      name => !(name in settings) && rng.chance(0.3),
    );
    return {
      op: 'set-policy',
      prefix,
      ...settings,
      ...(unset.length > 0 && { unset }),
    };
  }

  #directory(depth: number): ModelSchema {
    const rng = this.#rng;
    const properties = listOf(rng.between(1, 3), () => [rng.pick(PROPERTY_NAMES), this.#schema(depth - 1)]);
    return {
      type: 'object',
      properties: Object.fromEntries(properties),
      ...sometimes(rng, 0.15, () => ({ additionalProperties: this.#schema(0) })),
    };
  }

  #schema(depth: number): ModelSchema {
    const rng = this.#rng;
    const integer = { type: 'integer', minimum: rng.between(-3, 0), maximum: rng.between(1, 20) } as const;
    return weighted<ModelSchema>(rng, [
      [depth > 0 ? 2 : 0, () => this.#directory(depth)],
      [3, () => integer],
      [depth > 0 ? 2 : 0, () => ({ type: 'object', properties: {}, additionalProperties: integer })],
      [1, () => ({ type: 'string', maxLength: rng.between(1, 2) })],
      [1, () => ({ enum: ['x', 'y', '1', '2', ''] })],
      [1, () => rng.chance(0.5)],
    ]);
  }

  /** With probability `existingShare`, the prefix of an existing policy. */
  #prefix(existingShare: number): string {
    const rng = this.#rng;
    const existing = [...this.#model.policies.byPrefix.keys()];
    if (existing.length > 0 && rng.chance(existingShare)) return rng.pick(existing);
    return rng.chance(0.4) ? rng.pick(['', this.#root]) : this.#keys.prefix();
  }
}
