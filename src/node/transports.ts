import type { LineServer } from '../api/lines/server.ts';
import type { ProtocolListener } from '../net/frontend.ts';
import { NO_SECURITY } from '../net/security.ts';
import { dialLines } from '../peers/outgoing-lines.ts';
import type { Dial } from '../peers/peers.ts';
import { type Address, formatAddress } from '../wire/address.ts';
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
  try {
    const grpcAddress = await openGrpc(server, options);
    const httpAddress = await openHttp(server, options);
    const etcdAddress = await openEtcd(server, options);
    const port = await server.listen(options.listen);
    const address = formatAddress({ host: options.listen.host, port });
    return {
      address,
      ...(grpcAddress && { grpcAddress }),
      ...(httpAddress && { httpAddress }),
      ...(etcdAddress && { etcdAddress }),
    };
  } catch (error) {
    await server.close();
    throw error;
  }
}

/** Opens a listener's own port, and returns its address. */
async function addListener(server: LineServer, listener: PortListener, address: Address): Promise<string> {
  const port = await listener.listen(address);
  server.listeners.push(listener);
  return formatAddress({ host: address.host, port });
}

async function openGrpc(server: LineServer, options: NodeOptions): Promise<string | undefined> {
  const { transport, grpcListen } = options;
  if (transport !== 'grpc' && grpcListen === undefined) return undefined;
  const { GrpcServer } = await import('../api/grpc/server.ts');
  if (transport === 'grpc') server.listeners.push(new GrpcServer(server, true));
  return grpcListen && addListener(server, new GrpcServer(server, false), grpcListen);
}

async function openHttp(server: LineServer, { id, http, data }: NodeOptions): Promise<string | undefined> {
  if (http === undefined) return undefined;
  const { HttpListener } = await import('../api/http/server.ts');
  return addListener(server, new HttpListener(server, id, data), http);
}

async function openEtcd(server: LineServer, { id, etcd }: NodeOptions): Promise<string | undefined> {
  if (etcd === undefined) return undefined;
  const { EtcdListener } = await import('../api/etcd/server.ts');
  return addListener(server, new EtcdListener(server, id), etcd);
}
