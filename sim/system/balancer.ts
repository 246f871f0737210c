import { type Address, formatAddress } from '../../src/wire/address.ts';
import type { SimHost } from './host.ts';

/**
 * Starts a TCP load balancer without health checks, and returns its address. Like HAProxy, it accepts a connection before
 * it has reached the backend.
 */
export function startBalancer(host: SimHost, chooseBackend: () => Address): string {
  const port = host.freePort();
  const server = host.network.createServer({}, client => {
    const backend = host.network.connect(chooseBackend());
    client.on('error', () => backend.destroy()).pipe(backend);
    backend.on('error', () => client.destroy()).pipe(client);
  });
  server.listen(port, host.ip);
  return formatAddress({ host: host.ip, port });
}
