import type { EtcdNode, Unary } from './call.ts';
import { textOf } from './entries.ts';
import { EtcdError } from './errors.ts';
import { Queue } from './queue.ts';
import type { HeaderOnly, LockRequest, LockResponse, UnlockRequest } from './schema.ts';

/** The service Lock. The holder of a lock is the first client in its queue. */
export function lockOf(node: EtcdNode) {
  const Lock: Unary<LockRequest, LockResponse> = async ({ name, lease }, call) => {
    const queue = new Queue(node, textOf(name, 'name'), 'mutex: session is expired');
    const { key, rev } = await queue.enter(lease, '', call);
    return { header: node.header(rev), key };
  };

  const Unlock: Unary<UnlockRequest, HeaderOnly> = async ({ key }, call) => {
    if (key.length === 0) throw new EtcdError('UNKNOWN', 'etcdserver: key is not provided');
    const { rev } = await node.send({ op: 'remove', key: textOf(key, 'key') }, call);
    return { header: node.header(rev) };
  };

  return { Lock, Unlock };
}
