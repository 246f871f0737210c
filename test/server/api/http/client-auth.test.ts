import { readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { connect } from 'node:tls';
import { expect } from 'chai';
import type { RunningNode } from '../../../../server/node/options.ts';
import { TestCertificates } from '../../../shared/certificates.ts';
import { slow } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';

slow.describe('a client without a certificate, at the HTTP port of a node with --tls-client-auth', () => {
  let certificates: TestCertificates;
  let node: RunningNode;

  before(async () => {
    certificates = await TestCertificates.make();
    const security = certificates.security('n1', { clientAuth: true });
    node = await startNode(0, { security, http: { host: '127.0.0.1', port: 0 } });
  });

  after(async () => {
    await node.close();
    certificates.remove();
  });

  /** Sends the requests on one connection, and resolves with all that arrives until the node closes it. */
  function get(...paths: string[]): Promise<string> {
    const { hostname: host, port } = new URL(`https://${node.httpAddress}`);
    const ca = readFileSync(certificates.path('ca.crt'));
    const socket = connect({ host, port: Number(port), ca, ALPNProtocols: ['h2', 'http/1.1'] });
    socket.write(paths.map(path => `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`).join(''));
    return text(socket);
  }

  it('can use the probes', async () => {
    for (const path of ['/livez', '/readyz', '/readyz?verbose'])
      expect(await get(path), path).to.match(/^HTTP\/1\.1 200 /);
  });

  it('is rejected at every other path', async () => {
    for (const path of ['/', '/metrics', '/keys/', '/changes/', '/keys/livez', '/livez/../metrics'])
      expect(await get(path), path).to.match(/^HTTP\/1\.1 400 .*UNAUTHENTICATED: .* certificate/s);
  });

  it('gets nothing more on the connection of a probe', async () => {
    const responses = await get('/livez', '/metrics');
    expect(responses.match(/^HTTP\/1\.1 \d+/gm)).to.deep.equal(['HTTP/1.1 200']);
  });
});
