import { createServer, type Server, type Socket } from 'node:net';
import type { Protocol } from '../../net/new-connection.ts';
import { openPort } from '../../net/open-port.ts';
import type { Gate, Http2Connection, LineServer } from '../lines/server.ts';
import type { Address } from '../../wire/address.ts';
import { authOf } from './auth.ts';
import { Callers } from './callers.ts';
import { electionOf } from './election.ts';
import { endpointsOf } from './endpoints.ts';
import { GrpcServer } from './grpc.ts';
import { JsonServer } from './json.ts';
import { keysOf } from './keys.ts';
import { leasesOf } from './leases.ts';
import { lockOf } from './lock.ts';
import { clusterOf, maintenanceOf } from './members.ts';
import { Requests } from './requests.ts';
import { watchesOf } from './watches.ts';

/** Milliseconds of silence after which the system sends a TCP keep-alive. */
const KEEP_ALIVE = 60_000;

/** A port for the clients of etcd. Its services turn their calls into requests of the line protocol. */
export class EtcdListener implements Gate {
  readonly #server: LineServer;
  readonly #requests: Requests;
  readonly #callers: Callers;
  readonly #grpc: GrpcServer;
  readonly #json: JsonServer;
  readonly #listener: Server;

  /** `id`: of this node. */
  constructor(server: LineServer, id: string) {
    this.#server = server;
    const requests = new Requests(server, id);
    this.#requests = requests;
    const endpoints = endpointsOf({
      'etcdserverpb.Auth': authOf(requests),
      'etcdserverpb.Cluster': clusterOf(requests),
      'etcdserverpb.KV': keysOf(requests),
      'etcdserverpb.Lease': leasesOf(requests),
      'etcdserverpb.Maintenance': maintenanceOf(requests),
      'etcdserverpb.Watch': watchesOf(requests),
      'v3electionpb.Election': electionOf(requests),
      'v3lockpb.Lock': lockOf(requests),
    });
    const callers = new Callers(requests);
    this.#callers = callers;
    this.#grpc = new GrpcServer(server, endpoints, callers);
    this.#json = new JsonServer(requests, endpoints, callers);
    this.#listener = createServer({ noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEP_ALIVE });
    this.#listener.on('connection', socket => {
      socket.on('error', error => server.log('%s', error.message));
      const start = (ready: Socket, protocol: Protocol, isExtra: boolean) => {
        const isGrpc = protocol === 'http2';
        const gate = isGrpc ? this.#grpc : this.#json;
        const serve = (connection: Http2Connection) => gate.accept(connection);
        server.addHttp2(ready, isExtra, serve, isGrpc ? 'grpc' : 'http');
      };
      server.admit(socket, start, { takesHttp2: true, alpn: 'both' });
    });
  }

  /** Resolves with the port that was opened, which the system chooses where the address says 0. */
  listen(address: Address): Promise<number> {
    return openPort(this.#listener, address, this.#server.log);
  }

  sweep(now: number): void {
    this.#requests.sweep(now);
    this.#callers.sweep(now);
    this.#grpc.sweep(now);
    this.#json.sweep();
  }

  shutDown(): void {
    this.#listener.close();
    this.#callers.shutDown();
    this.#grpc.shutDown();
    this.#json.shutDown();
  }

  close(): void {}
}
