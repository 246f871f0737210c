import { once } from 'node:events';
import type { AddressInfo, Server, Socket } from 'node:net';
import type { LineClient } from '../../tools/shared/line-client.ts';
import type { Subject } from './conformance/subject.ts';
import { simulation } from './simulated.ts';

export interface Listening {
  readonly address: string;
  close(): Promise<void>;
}

export const portOf = ({ address }: Pick<Listening, 'address'>): number => Number(address.split(':').at(-1));

/** Listens on loopback. `close` also destroys the open connections. */
export async function listenOnLoopback(server: Server, port = 0): Promise<Listening> {
  const sockets: Socket[] = [];
  server.on('connection', socket => sockets.push(socket));
  await once(server.listen(port, '127.0.0.1'), 'listening');
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    close: async () => {
      for (const socket of sockets) socket.destroy();
      await once(server.close(), 'close');
    },
  };
}

/** Hands the server the connections of a simulated port. */
export async function listenInSimulation(server: Server): Promise<Listening> {
  const { network } = simulation().main;
  return listenOnLoopback(
    network.createServer({ allowHalfOpen: true }, socket => server.emit('connection', socket)),
  );
}

/** Runs parts of the conformance suite with any server and any client, in the enclosing `describe`. */
export function kvConformance(
  start: () => Promise<Listening>,
  connect: (address: string) => Promise<LineClient>,
  parts: readonly ((subject: Subject) => void)[],
): void {
  let server: Listening;
  let prefixCount = 0;
  const clients: LineClient[] = [];
  before(async () => {
    server = await start();
  });
  afterEach(() => Promise.all(clients.splice(0).map(client => client.close())));
  after(() => server.close());
  const subject: Subject = {
    exceptions: {},
    address: () => server.address,
    connect: async () => {
      const client = await connect(server.address);
      clients.push(client);
      return client;
    },
    uniquePrefix: () => {
      prefixCount += 1;
      return `/test-${prefixCount}/`;
    },
  };
  for (const part of parts) part(subject);
}
