/* The server that `env`, `register`, `lock` and `elect` wrap. Usage: server.ts DIRECTORY FAILURE_FILE */
import { appendFileSync, existsSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';

const BURST_LINES = 1_000;
/** The reader of the log discards NUL bytes. */
const BLANK_LINE = Buffer.alloc(1_000);

const [directory = '', failureFile = ''] = process.argv.slice(2);
const { VERSION: version, RAFTLINE_LOCK_KEY: lockKey } = process.env;
const socket = join(directory, 'socket');

// Like a server in another language, it leaves its log blocking. Node's stream would not, once a socket has closed.
Object.defineProperty(process, 'stderr', { value: undefined });
// An `import` would create that stream.
const { createServer } = process.getBuiltinModule('node:http');

appendFileSync(join(directory, 'starts'), `${version ?? 'started'}\n`);
rmSync(socket, { force: true });
createServer((request, response) => {
  if (request.url === '/health' && existsSync(failureFile)) response.statusCode = 503;
  if (request.url === '/burst') for (let line = 0; line < BURST_LINES; line += 1) writeSync(2, BLANK_LINE);
  response.end(JSON.stringify({ version, lockKey }));
}).listen(socket);
