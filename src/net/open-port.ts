import type { Server } from 'node:net';
import type { Log } from '../ports/events.ts';
import type { Address } from '../wire/address.ts';
import { LISTEN_BACKLOG } from './client-limits.ts';

/** Resolves with the bound port, which the OS chooses if `port` is 0. */
export function openPort(server: Server, { host, port }: Address, log: Log): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(port, host, LISTEN_BACKLOG, () => {
      server.off('error', reject).on('error', error => log('%s', error.message));
      const bound = server.address();
      resolve(typeof bound === 'object' && bound !== null ? bound.port : port);
    });
  });
}
