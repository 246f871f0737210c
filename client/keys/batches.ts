import { jsonBytesOf } from '../../src/wire/json.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { TxnOp } from '../options.ts';

/** Leaves room for the envelope, so that a transaction fits in one protocol line. */
const MAX_BATCH_BYTES = LIMITS.line - 65_536;

/** Groups items so that the writes of each group fit in one transaction. The writes of one item are never split. */
export async function* batchesOf<Item>(
  items: AsyncIterable<Item> | Iterable<Item>,
  writesFor: (item: Item) => readonly TxnOp[],
  maxOperations: number = LIMITS.operations,
): AsyncGenerator<Item[]> {
  let batch: Item[] = [];
  let operations = 0;
  let size = 0;
  for await (const item of items) {
    const writes = writesFor(item);
    const bytes = writes.reduce((sum, write) => sum + jsonBytesOf(write) + 1, 0);
    const isFull = operations + writes.length > maxOperations || size + bytes > MAX_BATCH_BYTES;
    if (isFull && batch.length > 0) {
      yield batch;
      batch = [];
      operations = 0;
      size = 0;
    }
    batch.push(item);
    operations += writes.length;
    size += bytes;
  }
  if (batch.length > 0) yield batch;
}
