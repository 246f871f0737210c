import { createServer } from 'node:net';

/** A server that only listens. It shows how long any server on this platform takes to start. */
process.stdin.on('end', () => process.exit(0)).resume();
createServer().listen(0, '127.0.0.1', () => console.log('listens on a port'));
