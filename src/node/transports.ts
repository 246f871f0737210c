import type { LineServer } from '../api/lines/server.ts';
import { NO_SECURITY } from '../net/security.ts';
import { dialLines } from '../peers/outgoing-lines.ts';
import type { Dial } from '../peers/peers.ts';
import { formatAddress } from '../wire/address.ts';
import type { ListenAddresses, NodeOptions } from './options.ts';

/** gRPC is loaded only when it is used, since loading it is slow. */
export async function createDialer(options: NodeOptions): Promise<Dial> {
  const { transport, peerProxy, security = NO_SECURITY } = options;
  if (transport !== 'grpc') return dialLines(peerProxy, security);
  const { dialGrpc } = await import('../api/grpc/outgoing-call.ts');
  return dialGrpc(peerProxy, security);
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
    for (const listener of server.listeners) listener.shutDown();
    throw error;
  }
}

async function openGrpc(
  server: LineServer,
  { transport, grpcListen }: NodeOptions,
): Promise<string | undefined> {
  if (transport !== 'grpc' && grpcListen === undefined) return undefined;
  const { GrpcListener, GrpcServer } = await import('../api/grpc/server.ts');
  if (transport === 'grpc') server.listeners.push(new GrpcServer(server, true));
  if (grpcListen === undefined) return undefined;
  const listener = new GrpcListener(server);
  const port = await listener.listen(grpcListen);
  server.listeners.push(listener);
  return formatAddress({ host: grpcListen.host, port });
}

async function openHttp(server: LineServer, { id, http, data }: NodeOptions): Promise<string | undefined> {
  if (http === undefined) return undefined;
  const { HttpListener } = await import('../api/http/server.ts');
  const listener = new HttpListener(server, id, data);
  const port = await listener.listen(http);
  server.listeners.push(listener);
  return formatAddress({ host: http.host, port });
}

async function openEtcd(server: LineServer, { id, etcd }: NodeOptions): Promise<string | undefined> {
  if (etcd === undefined) return undefined;
  const { EtcdListener } = await import('../api/etcd/server.ts');
  const listener = new EtcdListener(server, id);
  const port = await listener.listen(etcd);
  server.listeners.push(listener);
  return formatAddress({ host: etcd.host, port });
}
