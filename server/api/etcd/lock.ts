import type { EtcdNode, UnaryMethod } from './call.ts';
import { decodeKey } from './entries.ts';
import { EtcdError } from './errors.ts';
import { WaitQueue } from './queue.ts';
import type { Bytes, Int64, WithHeader } from './schema.ts';

type LockService = {
  Lock: UnaryMethod<{ name: Buffer; lease: Int64 }, WithHeader<{ key: Bytes }>>;
  Unlock: UnaryMethod<{ key: Buffer }, WithHeader>;
};

/** etcd's Lock service. The first client in a lock's queue holds the lock. */
export function createLockService(node: EtcdNode): LockService {
  return {
    Lock: async ({ name, lease }, call) => {
      const queue = new WaitQueue(node, decodeKey(name), 'mutex: session is expired');
      const { key, rev } = await queue.enter(lease, '', call);
      return { header: node.header(rev), key };
    },

    Unlock: async ({ key }, call) => {
      if (key.length === 0) throw new EtcdError('UNKNOWN', 'etcdserver: key is not provided');
      const { rev } = await node.send({ op: 'remove', key: decodeKey(key) }, call);
      return { header: node.header(rev) };
    },
  };
}
