import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { type ClientError, connect } from '../../client/client.ts';
import { freePort } from '../../tools/shared/free-ports.ts';
import { timeoutFactor } from '../shared/cluster.ts';
import { startNode } from '../shared/nodes.ts';
import { failureOf } from '../shared/scripted-server.ts';
import { closeAfterEach } from './recipes/closing.ts';

/** One host name for several nodes, as with a Kubernetes headless service. */
describe('a host name with several addresses', function () {
  this.timeout(30_000);
  const closeLater = closeAfterEach();
  const [FIRST_HOST, SECOND_HOST, THIRD_HOST] = ['127.0.0.2', '127.0.0.3', '127.0.0.4'] as const;
  let port: number;

  beforeEach(async () => {
    port = await freePort();
  });

  /** Starts a stage 1 node on this host. All nodes share one port. */
  const nodeAt = async (host: string) => closeLater(await startNode(1, { listen: { host, port } }));
  const connectByName = (hosts: () => readonly string[], options = {}) =>
    closeLater(connect(`nodes.test:${port}`, { lookup: async () => hosts(), ...options }));

  it('the client tries the next address if one refuses connections or does not respond', async () => {
    const sockets = new Set<Socket>();
    const silentServer = createServer(socket => sockets.add(socket)).listen(port, SECOND_HOST);
    closeLater({
      close: () => {
        for (const socket of sockets) socket.destroy();
        silentServer.close();
      },
    });
    await once(silentServer, 'listening');
    await nodeAt(THIRD_HOST);
    const client = connectByName(() => [FIRST_HOST, SECOND_HOST, THIRD_HOST], { failFast: true });
    expect(await client.set('/a', '1')).to.include({ rev: 1 });
    expect(client.address).to.equal(`${THIRD_HOST}:${port}`);
  });

  it('the client tries the next address if one belongs to a node without a cluster', async () => {
    const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    closeLater({ close: () => rmSync(data, { recursive: true }) });
    closeLater(await startNode(8, { listen: { host: FIRST_HOST, port }, data }));
    await nodeAt(SECOND_HOST);
    const client = connectByName(() => [FIRST_HOST, SECOND_HOST], { failFast: true });
    expect((await client.get('/a')).value).to.equal(null);
  });

  it('the host name is resolved again on each retry round, and the error lists all its addresses', async () => {
    let hosts: readonly string[] = [FIRST_HOST, SECOND_HOST];
    const client = connectByName(() => hosts);
    const error = await failureOf<ClientError>(
      client.get('/a', { timeout: Math.ceil(200 * timeoutFactor()) }),
    );
    expect(error.message)
      .to.include(`${FIRST_HOST}:${port} (nodes.test:${port}) refused the connection`)
      .and.include(`${SECOND_HOST}:${port} (nodes.test:${port}) refused the connection`);
    await nodeAt(THIRD_HOST);
    const pendingGet = client.get('/a');
    hosts = [THIRD_HOST];
    expect((await pendingGet).value).to.equal(null);
  });
});
