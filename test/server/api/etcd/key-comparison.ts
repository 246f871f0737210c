import { expect } from 'chai';
import type { Random } from '../../../../tools/shared/random.ts';
import type { EtcdClient } from './etcd-client.ts';
import { KeyModel, type RequestOp, randomOp } from './key-model.ts';

/** Sends random requests to a server without keys, and compares each reply with that of the model. */
export async function compareWithModel(client: EtcdClient, random: Random, requests: number): Promise<void> {
  const { revision } = (await client.outcome('Range', { key: 'a' })) as { revision: number };
  const model = new KeyModel(revision);
  for (let number = 0; number < requests; number += 1) {
    const op = randomOp(random, model.revision);
    const [method, request, expected] = replyOf(model, op);
    const reply = withoutDetails(await client.outcome(method, request));
    expect(reply, `request ${number}: ${JSON.stringify(op)}`).to.deep.equal(expected);
  }
}

function replyOf(model: KeyModel, op: RequestOp): readonly [string, object, unknown] {
  const { requestRange, requestPut, requestDeleteRange, requestTxn } = op;
  if (requestRange !== undefined) return ['Range', requestRange, outcomeOf(() => model.range(requestRange))];
  if (requestPut !== undefined) return ['Put', requestPut, outcomeOf(() => model.put(requestPut))];
  if (requestTxn !== undefined) return ['Txn', requestTxn, outcomeOf(() => model.txn(requestTxn))];
  const deletion = requestDeleteRange ?? { key: '' };
  return ['DeleteRange', deletion, outcomeOf(() => model.deleteRange(deletion))];
}

function outcomeOf(reply: () => unknown): unknown {
  try {
    return reply();
  } catch (error) {
    return { error: (error as Error).message };
  }
}

/** Strips the fields that the model omits: leases, error codes and the headers of nested transactions. */
function withoutDetails(value: unknown, name = ''): unknown {
  if (Array.isArray(value)) return value.map(item => withoutDetails(item));
  if (typeof value !== 'object' || value === null) return value;
  const { lease, code, ...fields } = value as Record<string, unknown>;
  if (name === 'responseTxn') delete fields.revision;
  return Object.fromEntries(Object.entries(fields).map(([part, item]) => [part, withoutDetails(item, part)]));
}
