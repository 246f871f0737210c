import type { Address } from '../../../src/wire/address.ts';
import type { ClientConnection } from '../../net/client-connection.ts';
import type { Frontend, ProtocolListener } from '../../net/frontend.ts';
import { Http2Session } from '../../net/http2.ts';
import type { Headers } from '../../net/http2-fields.ts';
import type { Stream } from '../../net/http2-stream.ts';
import { acceptHttp1 } from '../http1-server.ts';
import { Readiness } from '../readiness.ts';
import { createAuthService } from './auth.ts';
import { CallDispatcher } from './call-dispatcher.ts';
import { createElectionService } from './election.ts';
import { buildEndpoints, type Endpoint } from './endpoints.ts';
import { crossOriginError, EtcdError } from './errors.ts';
import { EtcdGrpcCall } from './grpc.ts';
import { createHealthService } from './health.ts';
import { JsonServer } from './json.ts';
import { createKvService } from './keys.ts';
import { createLeaseService } from './leases.ts';
import { createLockService } from './lock.ts';
import { createMaintenanceService } from './maintenance.ts';
import { createClusterService } from './members.ts';
import { RequestBridge } from './requests.ts';
import { createWatchService } from './watches.ts';

function createServices(node: RequestBridge) {
  return {
    'etcdserverpb.Auth': createAuthService(node),
    'etcdserverpb.Cluster': createClusterService(node),
    'etcdserverpb.KV': createKvService(node),
    'etcdserverpb.Lease': createLeaseService(node),
    'etcdserverpb.Maintenance': createMaintenanceService(node),
    'etcdserverpb.Watch': createWatchService(node),
    'grpc.health.v1.Health': createHealthService(),
    'v3electionpb.Election': createElectionService(node),
    'v3lockpb.Lock': createLockService(node),
  };
}

type Services = ReturnType<typeof createServices>;

/** The name of a method that the etcd port serves, such as `etcdserverpb.KV/Range`. */
export type EtcdMethodName = {
  [Service in keyof Services]: `${Service}/${keyof Services[Service] & string}`;
}[keyof Services];

/** The etcd client port. Its services translate calls into requests of the line protocol. */
export class EtcdListener implements ProtocolListener {
  readonly #server: Frontend;
  readonly #requests: RequestBridge;
  readonly #dispatcher: CallDispatcher;
  readonly #endpoints: ReadonlyMap<string, Endpoint>;

  constructor(server: Frontend, id: string) {
    this.#server = server;
    const requests = new RequestBridge(server, id);
    this.#requests = requests;
    this.#endpoints = buildEndpoints(createServices(requests));
    this.#dispatcher = new CallDispatcher(requests);
  }

  /** Resolves with the bound port. */
  listen(address: Address): Promise<number> {
    return openEtcdPort(this.#server, address, this.#requests, this.#endpoints, this.#dispatcher);
  }

  sweep(now: number): void {
    this.#dispatcher.sweep(now);
  }

  shutDown(): void {
    this.#dispatcher.shutDown();
  }
}

/** Serves gRPC, and passes all other requests to the JSON gateway. */
export function openEtcdPort(
  server: Frontend,
  address: Address,
  node: RequestBridge,
  endpoints: ReadonlyMap<string, Endpoint>,
  dispatcher: CallDispatcher,
): Promise<number> {
  const json = new JsonServer(node, endpoints, dispatcher, new Readiness(server));
  const protocolName = 'gRPC, and JSON over HTTP, for clients of etcd';
  const main = acceptHttp1(server, protocolName, (exchange, connection) =>
    json.serve(exchange, exchange, connection),
  );
  const http2 = (connection: ClientConnection): Http2Session => {
    connection.protocol = 'grpc';
    const onStream = (stream: Stream, headers: Headers): void => {
      const path = headers.get(':path') ?? '';
      const endpoint = endpoints.get(path);
      const isGrpc = headers.get('content-type')?.startsWith('application/grpc') ?? endpoint?.path === path;
      if (!isGrpc) {
        json.serve(stream, headers, connection);
        return;
      }
      const call = new EtcdGrpcCall(stream, headers, connection);
      stream.handler = call;
      if (headers.has('origin')) call.end(crossOriginError());
      else if (endpoint === undefined) call.end(new EtcdError('UNIMPLEMENTED', `unknown method ${path}`));
      else dispatcher.dispatch(call, endpoint, headers.get('token') ?? headers.get('authorization'));
    };
    return new Http2Session(connection, onStream, () => server.admitFirstStream(connection));
  };
  return server.openPort(address, { alpn: 'both', main, http2 });
}
