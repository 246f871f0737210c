import { type Address, formatAddress } from '../../src/wire/address.ts';
import type { LineServer } from '../api/lines/server.ts';
import type { ProtocolListener } from '../net/frontend.ts';
import { NO_SECURITY } from '../net/security.ts';
import { dialLines } from '../peers/outgoing-lines.ts';
import type { Dial } from '../peers/peers.ts';
import type { ListenAddresses, NodeOptions } from './options.ts';

type PortListener = ProtocolListener & { listen(address: Address): Promise<number> };

/** gRPC is loaded only when it is used, since loading it is slow. */
export async function createDialer(options: NodeOptions): Promise<Dial> {
  const { transport, platform, peerProxy: proxy, security = NO_SECURITY } = options;
  if (transport !== 'grpc') return dialLines({ platform, security, proxy });
  const { dialGrpc } = await import('../api/grpc/outgoing-call.ts');
  return dialGrpc({ platform, security, proxy });
}

/**
 * Starts the line-protocol listener and any others that are configured. Peers use gRPC on the main address; gRPC
 * clients get a separate one.
 */
export async function listen(server: LineServer, options: NodeOptions): Promise<ListenAddresses> {
  const { id, transport, grpcListen, http, etcd, data } = options;
  const addresses: Record<string, string> = {};
  const open = async (name: keyof ListenAddresses, listener: PortListener, address: Address) => {
    addresses[name] = formatAddress({ host: address.host, port: await listener.listen(address) });
    server.listeners.push(listener);
  };
  try {
    if (transport === 'grpc' || grpcListen !== undefined) {
      const { GrpcServer } = await import('../api/grpc/server.ts');
      if (transport === 'grpc') server.listeners.push(new GrpcServer(server, true));
      if (grpcListen !== undefined) await open('grpcAddress', new GrpcServer(server, false), grpcListen);
    }
    if (http !== undefined) {
      const { HttpListener } = await import('../api/http/server.ts');
      await open('httpAddress', new HttpListener(server, id, data), http);
    }
    if (etcd !== undefined) {
      const { EtcdListener } = await import('../api/etcd/server.ts');
      await open('etcdAddress', new EtcdListener(server, id), etcd);
    }
    const port = await server.listen(options.listen);
    return { address: formatAddress({ host: options.listen.host, port }), ...addresses };
  } catch (error) {
    await server.close();
    throw error;
  }
}
