/* The server that `env`, `register`, `lock` and `elect` wrap. Usage: server.js DIRECTORY FAILURE_FILE */
import { appendFileSync, existsSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';

const [directory = '', failureFile = ''] = process.argv.slice(2);
const { VERSION: version, RAFTLINE_LOCK_KEY: lockKey } = process.env;
const socket = join(directory, 'socket');

appendFileSync(join(directory, 'starts'), `${version ?? 'started'}\n`);
rmSync(socket, { force: true });
createServer((request, response) => {
  if (request.url === '/health' && existsSync(failureFile)) response.statusCode = 503;
  response.end(JSON.stringify({ version, lockKey }));
}).listen(socket);
