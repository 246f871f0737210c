import type { KeyOp } from '../../src/wire/key-ops.ts';
import type { WriteRequest } from '../../src/wire/ops.ts';
import type { Rng } from '../core/rng.ts';
import { listOf, sometimes, weighted } from './key-operations.ts';

export const SECRET_PREFIX = '/secret/';
/** The only glob that any generated policy encrypts. */
export const ENCRYPTED_GLOB = '*/password';
export const PASSWORD_KEY = `${SECRET_PREFIX}db/password`;
/** A sensitive key, whose schema rejects `PLAIN_TEXT`. */
export const PIN_KEY = `${SECRET_PREFIX}pin`;
export const PLAIN_TEXT = 'hunter2';

/* Nodes check only the form of recipients and ciphertexts, so these need no secret key. */
export const RECIPIENT = 'age1e2tczyk2rw7u47kzxxee5g7ufkncdmlcz37yuu4espmcttlwfzas9vxmrv';
export const ENCRYPTION = { encrypt: [ENCRYPTED_GLOB], recipients: [RECIPIENT] };
/** Written by `age --armor` for `RECIPIENT`. */
export const CIPHERTEXT = `-----BEGIN AGE ENCRYPTED FILE-----
YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSBnM2QvV1djWnlwTmk4c2V6
TCtMNnhEbkdKWlgrUXFnMitBUllPU0tqTFZZCjVmekNYM2h0V2JtLzFBT1d0WCsy
a2tNR29kM1h0QmN5V0lUM1dJelByRGcKLS0tIENMYnlMWjI1d0ZPdHJHQlovWkNL
d2M5NHVEazhnb24vY1Z3RDk1Y2ZZekEK+451vN/PR30yYQOeXy0mPgS/IQHfX+xp
J29d/hDYsqxZ
-----END AGE ENCRYPTED FILE-----
`;

const SCHEMA = JSON.stringify({ type: 'object', properties: { pin: { type: 'string', maxLength: 2 } } });

/** Generates writes of secrets, plain and encrypted, while the policy that protects them comes and goes. */
export class SecretOperations {
  readonly #rng: Rng;

  constructor(rng: Rng) {
    this.#rng = rng;
  }

  write(): WriteRequest {
    return weighted<WriteRequest>(this.#rng, [
      [1, () => this.encrypt()],
      [1, () => this.setSchema()],
      [0.5, () => ({ op: 'remove-policy', prefix: SECRET_PREFIX })],
      [6, () => this.#set()],
      [4, () => this.#txn()],
    ]);
  }

  encrypt(): WriteRequest {
    return { op: 'set-policy', prefix: SECRET_PREFIX, ...ENCRYPTION };
  }

  setSchema(): WriteRequest {
    return { op: 'set-policy', prefix: SECRET_PREFIX, sensitive: ['pin'], schema: SCHEMA };
  }

  /** Many harmless operations, each of which is a step of the search for plain text, and one with plain text. */
  longTxn(): WriteRequest {
    const rng = this.#rng;
    const set = (key: string, value: string) => ({ op: 'set', key, value }) as const;
    const harmless = listOf(rng.between(4, 60), () => set(PIN_KEY, 'x'));
    const plain = set(rng.pick([PASSWORD_KEY, PASSWORD_KEY, PIN_KEY]), PLAIN_TEXT);
    return { op: 'txn', then: harmless.toSpliced(rng.pick([0, harmless.length]), 0, plain) };
  }

  #txn(depth = 1): Extract<KeyOp, { op: 'txn' }> {
    const rng = this.#rng;
    const operation = () => (depth < 3 && rng.chance(0.2) ? this.#txn(depth + 1) : this.#set());
    return {
      op: 'txn',
      ...sometimes(rng, 0.5, () => ({ if: [{ key: PIN_KEY, value: 'x' }] })),
      then: listOf(rng.between(1, 2), operation),
      else: listOf(rng.between(0, 1), operation),
    };
  }

  #set(): Extract<KeyOp, { op: 'set' }> {
    const rng = this.#rng;
    const isPin = rng.chance(0.5);
    const validValue = isPin ? rng.pick(['x', 'y']) : CIPHERTEXT;
    return {
      op: 'set',
      key: isPin ? PIN_KEY : PASSWORD_KEY,
      value: rng.chance(0.3) ? PLAIN_TEXT : validValue,
      ...sometimes(rng, 0.2, () => ({ ttl: rng.between(1, 3) })),
    };
  }
}
