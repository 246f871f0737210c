// Strict TypeScript that reads the types of options and implements those of the client. It is compiled, and does not run.
import { Client, type ClientOptions, type SetOptions, type Txn, type TxnOp, type TxnReply } from 'raftline';

export function leaseOf({ lease }: SetOptions): number {
  return lease ?? 0;
}

export function hasAuthority(options: ClientOptions): boolean {
  return options.tls?.ca !== undefined;
}

declare const reply: TxnReply;
export const sent: Txn[] = [];

export const annotated: Pick<Client, 'txn'> = { txn: async (_: Txn): Promise<TxnReply> => reply };
export const inferred: Pick<Client, 'txn'> = {
  async txn(transaction) {
    sent.push(transaction);
    return reply;
  },
};
export const mocked: Awaited<ReturnType<Client['txn']>> = reply;

export class Recording extends Client {
  override txn(transaction: Txn): Promise<TxnReply> {
    sent.push(transaction);
    return super.txn(transaction);
  }
}

export function targetsOf({ then }: Txn): string[] {
  return then.map(op => (op.op === 'list' ? (op.prefix ?? '') : 'key' in op ? op.key : op.prefix));
}

export function summarize(op: TxnOp): string {
  if (op.op === 'get') return op.key;
  if (op.op === 'set') return `${op.key} ${op.lease?.toFixed()}`;
  if (op.op === 'remove') return 'key' in op ? op.key : op.prefix;
  return `${op.prefix} ${op.depth} ${op.limit}`;
}

export function bytesWritten({ then }: Txn): number {
  let bytes = 0;
  for (const op of then) if (op.op !== 'get' && op.op !== 'list' && op.op !== 'remove') bytes += op.value.length;
  return bytes;
}
