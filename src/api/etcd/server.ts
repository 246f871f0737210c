import type { Server } from 'node:net';
import type { Frontend, ProtocolListener } from '../../net/frontend.ts';
import { createHttpPort } from '../../net/http-port.ts';
import { openPort } from '../../net/open-port.ts';
import type { Address } from '../../wire/address.ts';
import { createAuthService } from './auth.ts';
import { CallDispatcher } from './call-dispatcher.ts';
import { createElectionService } from './election.ts';
import { buildEndpoints } from './endpoints.ts';
import { GrpcServer } from './grpc.ts';
import { createHealthService } from './health.ts';
import { JsonServer } from './json.ts';
import { createKvService } from './keys.ts';
import { createLeaseService } from './leases.ts';
import { createLockService } from './lock.ts';
import { createClusterService, createMaintenanceService } from './members.ts';
import { RequestBridge } from './requests.ts';
import { createWatchService } from './watches.ts';

/** The etcd client port. Its services translate calls into requests of the line protocol. */
export class EtcdListener implements ProtocolListener {
  readonly #server: Frontend;
  readonly #requests: RequestBridge;
  readonly #dispatcher: CallDispatcher;
  readonly #grpc: GrpcServer;
  readonly #json: JsonServer;
  readonly #listener: Server;

  constructor(server: Frontend, id: string) {
    this.#server = server;
    const requests = new RequestBridge(server, id);
    this.#requests = requests;
    const endpoints = buildEndpoints({
      'etcdserverpb.Auth': createAuthService(requests),
      'etcdserverpb.Cluster': createClusterService(requests),
      'etcdserverpb.KV': createKvService(requests),
      'etcdserverpb.Lease': createLeaseService(requests),
      'etcdserverpb.Maintenance': createMaintenanceService(requests),
      'etcdserverpb.Watch': createWatchService(requests),
      'grpc.health.v1.Health': createHealthService(),
      'v3electionpb.Election': createElectionService(requests),
      'v3lockpb.Lock': createLockService(requests),
    });
    this.#dispatcher = new CallDispatcher(requests);
    this.#json = new JsonServer(requests, endpoints, this.#dispatcher);
    this.#grpc = new GrpcServer(server, endpoints, this.#dispatcher, this.#json);
    this.#listener = createHttpPort(server, this.#json.http1, this.#grpc);
  }

  /** Resolves with the bound port. */
  listen(address: Address): Promise<number> {
    return openPort(this.#listener, address, this.#server.log);
  }

  sweep(now: number): void {
    this.#requests.sweep(now);
    this.#dispatcher.sweep(now);
    this.#grpc.sweep(now);
    this.#json.http1.sweep(now);
  }

  shutDown(): void {
    this.#listener.close();
    this.#dispatcher.shutDown();
    this.#grpc.shutDown();
    this.#json.http1.shutDown();
  }

  close(): void {}
}
