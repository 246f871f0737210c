import type { Condition, KeyOp, SingleWrite } from '../../src/wire/key-ops.ts';
import type { RequestOf, WriteRequest } from '../../src/wire/ops.ts';
import type { Rng } from '../core/rng.ts';
import { listOf, sometimes, weighted } from './key-operations.ts';

export const DOCUMENT_PREFIX = '/doc/';
const MEMBERS = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'];
const MEMBER_PATHS = MEMBERS.map(name => `members/${name}`);
const TEXT_PATHS = ['mode', 'db/host', 'tls/cert', 'tls/key'];
const NUMBER_PATHS = ['port', 'db/port', 'pools/a/min', 'pools/a/max', 'pools/b/min', 'pools/b/max'];
const PATHS = [...TEXT_PATHS, ...NUMBER_PATHS, ...MEMBER_PATHS];
const DIRECTORIES = ['db/', 'tls/', 'pools/', 'pools/a/', 'members/'];

/**
 * Generates schemas with rules that span keys, and writes to their document. Each text has one reading, so that
 * `checks/documents.ts` can build the document without the product's rules for ambiguous keys. The rules for single keys
 * are the same in every schema, and within those of `model/schemas.ts`.
 */
export class DocumentOperations {
  readonly #rng: Rng;

  constructor(rng: Rng) {
    this.#rng = rng;
  }

  setSchema(): RequestOf<'set-policy'> {
    const rng = this.#rng;
    const share = rng.pick([0.15, 0.4]);
    const someOf = (...rules: object[]): object =>
      Object.assign({}, ...rules.filter(() => rng.chance(share)));
    const object = (properties: object, ...rules: object[]) => ({
      type: 'object',
      properties,
      ...someOf(...rules),
    });
    const text = { enum: ['x', 'y'] };
    const number = { type: 'integer', minimum: 0, maximum: 9 };
    const pool = object({ min: number, max: number }, { required: ['max'] }, { minProperties: 2 });
    const registry = { ...object({}, { minProperties: 2 }), maxProperties: rng.between(2, 3) };
    const properties = {
      mode: text,
      port: number,
      db: object({ host: text, port: number }, { required: ['host', 'port'] }),
      tls: object({ cert: text, key: text }, { dependencies: { cert: ['key'] } }),
      pools: object({ a: pool, b: pool }, { maxProperties: 1 }),
      members: { ...registry, additionalProperties: text },
    };
    const schema = object(
      properties,
      { required: [rng.pick(['port', 'db', 'mode'])] },
      { dependencies: { pools: ['db'] } },
      { oneOf: [{ required: ['port'] }, { required: ['tls'] }] },
      { anyOf: [{ required: ['mode'] }, { required: ['members'] }] },
      { not: { required: ['pools', 'tls'] } },
      { maxProperties: 4 },
      { if: { properties: { mode: { const: 'y' } }, required: ['mode'] }, then: { required: ['tls'] } },
    );
    return { op: 'set-policy', prefix: DOCUMENT_PREFIX, schema: JSON.stringify(schema) };
  }

  write(): WriteRequest {
    const rng = this.#rng;
    return weighted<WriteRequest>(rng, [
      [10, () => this.#singleWrite()],
      [5, () => ({ ...this.#txn(), ...sometimes(rng, 0.25, () => ({ dryRun: true })) })],
      [2, () => this.import()],
      [0.3, () => ({ op: 'remove', prefix: DOCUMENT_PREFIX })],
    ]);
  }

  /** Sets most keys at once, as the first write to a prefix with required keys must. */
  import(): WriteRequest {
    const paths = [...TEXT_PATHS, ...NUMBER_PATHS].filter(() => this.#rng.chance(0.7));
    const clear = { op: 'remove', prefix: DOCUMENT_PREFIX } as const;
    return { op: 'txn', then: [clear, ...paths.map(path => this.#set(path))] };
  }

  #txn(depth = 1): Extract<KeyOp, { op: 'txn' }> {
    const rng = this.#rng;
    const operation = () => (depth < 3 && rng.chance(0.2) ? this.#txn(depth + 1) : this.#singleWrite());
    const operations = (): KeyOp[] => listOf(rng.between(1, 3), operation);
    return {
      op: 'txn',
      ...sometimes(rng, 0.5, () => ({ if: [this.#condition()] })),
      then: operations(),
      else: operations(),
    };
  }

  #condition(): Condition {
    const key = this.#key(PATHS);
    return this.#rng.pick<Condition>([
      { key, exists: true },
      { key, absent: true },
      { key: `${DOCUMENT_PREFIX}members/`, to: `${DOCUMENT_PREFIX}members0`, count: this.#rng.below(3) },
    ]);
  }

  #singleWrite(): SingleWrite {
    const rng = this.#rng;
    return weighted<SingleWrite>(rng, [
      [5, () => this.#set(rng.pick(PATHS))],
      [4, () => ({ ...this.#set(rng.pick(MEMBER_PATHS)), ttl: rng.between(1, 5) })],
      [1, () => ({ ...this.#set(rng.pick(PATHS)), ttl: rng.between(1, 3) })],
      [0.5, () => ({ op: 'set', key: this.#key(PATHS), value: '', keep: 'value' })],
      [1, () => ({ op: 'add', key: this.#key(NUMBER_PATHS), by: rng.between(-2, 3) })],
      [3, () => ({ op: 'remove', key: this.#key(PATHS) })],
      [1, () => ({ op: 'remove', prefix: this.#key(DIRECTORIES) })],
    ]);
  }

  #set(path: string): Extract<KeyOp, { op: 'set' }> {
    const rng = this.#rng;
    const value = NUMBER_PATHS.includes(path) ? `${rng.below(10)}` : rng.pick(['x', 'y']);
    return { op: 'set', key: DOCUMENT_PREFIX + path, value: rng.chance(0.02) ? '10' : value };
  }

  #key(paths: readonly string[]): string {
    return DOCUMENT_PREFIX + this.#rng.pick(paths);
  }
}
