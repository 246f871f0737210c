// Reads settings from two layers, and starts from a cache file while no node is reachable.
import { mkdtempSync } from 'node:fs';
import { createConnection, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'raftline';
import { address } from './address.js';

// The application reaches the cluster through this proxy, which drops its connections during the outage.
let isDown = false;
const [host, port] = address.split(':');
const proxy = createServer(socket => {
  if (isDown) return socket.destroy();
  const node = createConnection(Number(port), host);
  for (const end of [socket, node]) end.on('error', () => {});
  socket.pipe(node).pipe(socket);
});
await new Promise(resolve => proxy.listen(0, '127.0.0.1', resolve));
const cacheFile = join(mkdtempSync(join(tmpdir(), 'layers-')), 'settings.json');

async function start(options) {
  const client = connect(`127.0.0.1:${proxy.address().port}`, options);
  const defaults = { pageSize: 20, db: { host: '', port: 5432 } };
  const settings = client.settings(['/common/', '/canary/'], defaults, { cacheFile });
  await settings.$ready;
  console.log(settings.pageSize, settings.db, settings.$sources, settings.$stale !== undefined);
  await client.close();
}

const operator = connect(address);
const values = { '/common/pageSize': '30', '/common/db/host': 'pg', '/canary/pageSize': '50' };
for (const [key, value] of Object.entries(values)) await operator.set(key, value);
await start({});
isDown = true;
await start({ timeout: 500 });
for (const key of Object.keys(values)) await operator.remove(key);
await operator.close();
proxy.close();
