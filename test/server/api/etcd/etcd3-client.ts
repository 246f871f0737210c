import { Etcd3, type IOptions } from 'etcd3';
import { channelOptions } from './simulated-channel.ts';

/** The library would retry after real timeouts. */
const NO_RETRIES = { execute: async (run: () => unknown) => run() };

/** A client of the package `etcd3` for a simulated suite. Its leases and its reconnects need real time. */
export function simulatedEtcd3(address: string, token?: string): Etcd3 {
  const faultHandling = { global: NO_RETRIES, host: () => NO_RETRIES };
  return new Etcd3({
    hosts: address,
    grpcOptions: channelOptions(token),
    faultHandling,
  } as unknown as IOptions);
}
