/* A reply with many keys or long values is built and encoded in steps, so that the node keeps serving other requests. */

import { type Entry, keyValueOf } from './entries.ts';
import type {
  DeleteRangeResponse,
  KeyValues,
  PutResponse,
  RangeResponse,
  TxnResponse,
  WatchResponse,
} from './schema.ts';

/** The size of a step. Each key also counts `ITEM_COST_BYTES`, so a step has at most 2,048 keys. */
const BYTES_PER_STEP = 1_048_576;
const ITEM_COST_BYTES = 512;

/** A key with its value, or an event. */
interface Item {
  readonly value?: { readonly length: number } | null;
  readonly kv?: Item;
  readonly prevKv?: Item;
}

function costOf({ value, kv, prevKv }: Item): number {
  if (kv !== undefined) return costOf(kv) + (prevKv === undefined ? 0 : costOf(prevKv));
  return ITEM_COST_BYTES + (value?.length ?? 0);
}

/** Splits a repeated field into the parts that one step encodes. A second copy of all entries may not fit in the heap. */
export function* stepsOf(list: readonly unknown[] | KeyValues): Generator<readonly unknown[]> {
  if ('unconverted' in list) for (const step of split(list.unconverted)) yield step.map(keyValueOf);
  else yield* split(list);
}

function* split<T>(items: readonly T[]): Generator<T[]> {
  for (let start = 0, end = 0; start < items.length; start = end) {
    for (let cost = 0; cost < BYTES_PER_STEP && end < items.length; end += 1)
      cost += costOf(items[end] as Item);
    yield items.slice(start, end);
  }
}

/** The cost of the keys and other listed items in a reply. Counting stops after one step's worth. */
function costOfReply(reply: object): number {
  const { kvs, prevKvs, prevKv, responses, events } = reply as Partial<
    RangeResponse & DeleteRangeResponse & PutResponse & TxnResponse & WatchResponse
  >;
  const { keys, leases, users, roles } = reply as Readonly<Record<string, readonly unknown[] | undefined>>;
  let cost = ITEM_COST_BYTES * ((keys ?? leases ?? users ?? roles)?.length ?? 0);
  if (prevKv) cost += costOf(prevKv);
  const keyValues = kvs ?? prevKvs ?? events ?? [];
  if ('unconverted' in keyValues) return Number.POSITIVE_INFINITY;
  for (const keyValue of keyValues) {
    cost += costOf(keyValue);
    if (cost > BYTES_PER_STEP) break;
  }
  for (const { responseRange, responsePut, responseDeleteRange, responseTxn } of responses ?? [])
    cost += costOfReply(responseRange ?? responsePut ?? responseDeleteRange ?? responseTxn ?? {});
  return cost;
}

/** Whether a reply must be encoded incrementally. */
export function isLargeReply(reply: object): boolean {
  return costOfReply(reply) > BYTES_PER_STEP;
}

/** Converts the entries of one reply, which decodes binary values. What exceeds one step is left to the encoder. */
export class EntryConverter {
  #cost = 0;

  convert(entries: readonly Entry[]): KeyValues {
    for (const entry of entries) {
      this.#cost += costOf(entry);
      if (this.#cost > BYTES_PER_STEP) return { unconverted: entries };
    }
    return entries.map(keyValueOf);
  }
}
