import type { EtcdNode, UnaryMethod } from './call.ts';
import { decodeKey } from './entries.ts';
import { EtcdError } from './errors.ts';
import { WaitQueue } from './queue.ts';
import type { HeaderOnly, LockRequest, LockResponse, UnlockRequest } from './schema.ts';

/** etcd's Lock service. The first client in a lock's queue holds the lock. */
export function createLockService(node: EtcdNode) {
  const Lock: UnaryMethod<LockRequest, LockResponse> = async ({ name, lease }, call) => {
    const queue = new WaitQueue(node, decodeKey(name), 'mutex: session is expired');
    const { key, rev } = await queue.enter(lease, '', call);
    return { header: node.header(rev), key };
  };

  const Unlock: UnaryMethod<UnlockRequest, HeaderOnly> = async ({ key }, call) => {
    if (key.length === 0) throw new EtcdError('UNKNOWN', 'etcdserver: key is not provided');
    const { rev } = await node.send({ op: 'remove', key: decodeKey(key) }, call);
    return { header: node.header(rev) };
  };

  return { Lock, Unlock };
}
