import { firstFailedTest } from '../../kv/conditions.ts';
import { LIMITS } from '../../wire/limits.ts';
import type { Success } from '../../wire/reply.ts';
import { asFollowUp, type EtcdNode, type UnaryCall } from './call.ts';
import { decodeKey, type Entry, keyValueOf } from './entries.ts';
import { isGet } from './key-ops.ts';
import { sizeOfEntries } from './large-replies.ts';
import type { RequestOp, ResponseOp, TxnRequest, TxnResponse } from './schema.ts';
import { toCondition } from './transactions.ts';

/** A transaction with more data than this goes through the log, which evaluates and converts it in steps. */
const MAX_DATA_BYTES = 1_048_576;

/**
 * Serves a transaction that only compares and gets single keys without a log entry, as etcd does. An STM transaction
 * that has written nothing commits this way. Each key is read once, by a linearizable `get`. Returns undefined for any
 * other transaction, or if the reads saw different revisions.
 */
export async function tryConditionalGets(
  node: EtcdNode,
  request: TxnRequest,
  call: UnaryCall,
): Promise<TxnResponse | undefined> {
  const { compare, success, failure } = request;
  const [successKeys, failureKeys] = [keysOfGets(success), keysOfGets(failure)];
  if (successKeys === undefined || failureKeys === undefined) return undefined;
  if (compare.length === 0 || compare.length > LIMITS.operations) return undefined;
  if (compare.some(({ key, rangeEnd }) => key.length === 0 || rangeEnd.length > 0)) return undefined;
  const conditions = compare.map(toCondition);
  const comparedKeys = compare.map(({ key }) => decodeKey(key));
  // The keys of both branches are read, so the caller needs permission for both, as in etcd.
  const returnedKeys = successKeys.concat(failureKeys);
  const usedKeys = comparedKeys.concat(returnedKeys);
  const keys = [...new Set(usedKeys)];
  await call.reserveReply(returnedKeys.map(key => ({ op: 'get', key })));
  // The transaction counts as one request against the rate limit.
  const followUp = asFollowUp(call);
  const replies = await Promise.all(
    keys.map((key, index) => node.send({ op: 'get', key }, index === 0 ? call : followUp)),
  );
  const { rev } = replies[0] as Success;
  if (replies.some(reply => reply.rev !== rev)) return undefined;

  const entries = new Map<string, Entry & { readonly value: string }>();
  for (const entry of replies as unknown as Entry[])
    if (entry.value !== null) entries.set(entry.key, entry as Entry & { value: string });
  const usedEntries = usedKeys.map(key => entries.get(key)).filter(entry => entry !== undefined);
  if (sizeOfEntries(usedEntries) > MAX_DATA_BYTES) return undefined;
  const succeeded = conditions.every(
    (condition, index) =>
      firstFailedTest(condition, entries.get(comparedKeys[index] as string)) === undefined,
  );
  const header = node.header(rev);
  const responseOf = (key: string): ResponseOp => {
    const entry = entries.get(key);
    return {
      responseRange: entry === undefined ? { header } : { header, kvs: [keyValueOf(entry)], count: 1 },
    };
  };
  return { header, succeeded, responses: (succeeded ? successKeys : failureKeys).map(responseOf) };
}

/** Undefined unless the branch consists of gets, and is within the limit on operations. */
function keysOfGets(ops: readonly RequestOp[]): string[] | undefined {
  if (ops.length > LIMITS.operations) return undefined;
  const keys: string[] = [];
  for (const { requestRange } of ops) {
    if (requestRange === null || !isGet(requestRange)) return undefined;
    keys.push(decodeKey(requestRange.key));
  }
  return keys;
}
