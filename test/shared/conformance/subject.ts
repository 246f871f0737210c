import { expect } from 'chai';
import type { LineClient, Reply } from '../../../tools/shared/line-client.ts';

/** Intentional differences between a stage's replies and the protocol's specification. */
export interface Exceptions {
  /** Extra fields in replies to `get` and `list` that the protocol does not specify. */
  readonly reads?: Readonly<Record<string, unknown>>;
  /** False if the stage cannot confirm a read, and rejects `"read":"linearizable"`. */
  readonly linearizable?: false;
}

/** The node under test, as the parts of the conformance suite see it. */
export interface Subject {
  readonly exceptions: Exceptions;
  /** Whether a test can let time pass. Expiry is tested only then. */
  readonly isOnSimulatedTime?: boolean;
  readonly address: () => string;
  /** A connection that is closed when the test is over. */
  readonly connect: (options?: { readonly halfOpen?: boolean }) => Promise<LineClient>;
  /** A key prefix that no other test uses, ending in `/`. */
  readonly uniquePrefix: () => string;
}

/** Expects a rejection with this code and the code's properties, and returns the error. */
export function expectRejection(reply: Reply, code: string): NonNullable<Reply['error']> {
  expect(reply.ok, JSON.stringify(reply).slice(0, 300)).to.equal(false);
  if (reply.error === undefined) throw new Error(`no error in ${JSON.stringify(reply)}`);
  expect(reply.error.code, reply.error.message).to.equal(code);
  expect(reply.error.message).to.be.a('string').that.is.not.empty;
  expect(reply.error.definite).to.equal(true);
  expect(reply.error.retry).to.equal(false);
  return reply.error;
}

const MAX_BATCH_KEYS = 100;
const MAX_BATCH_CHARACTERS = 100_000;

/** Sets keys one after the other, and returns the revision of the last. */
export async function setAll(client: LineClient, keys: readonly string[], value = 'v'): Promise<number> {
  let mod = 0;
  // In batches, because stages 2 and 3 fail a write that waits two seconds for a majority.
  const batchSize = Math.min(MAX_BATCH_KEYS, Math.ceil(MAX_BATCH_CHARACTERS / value.length));
  for (let first = 0; first < keys.length; first += batchSize) {
    const batch = keys.slice(first, first + batchSize);
    client.send(...batch.map(key => ({ op: 'set', key, value })));
    for (const reply of await client.readReplies(batch.length)) {
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      mod = reply.mod ?? 0;
    }
  }
  return mod;
}

/** A transaction of these operations. */
export function txn(ops: unknown, extraFields: object = {}): object {
  return { op: 'txn', then: ops, ...extraFields };
}
