import { createServer } from 'node:net';
import { disablePretenuring } from '../../server/memory/heap.ts';
import { LISTEN_BACKLOG } from '../../server/net/client-limits.ts';
import { valueOfSize } from './requests.ts';

// A real node sets the same V8 flag. Without it, pretenuring would randomly slow down one of the two servers.
disablePretenuring();

/**
 * The upper bound for line-delimited JSON over TCP on this platform. This server parses each line, and replies with the
 * same fields and size as a real node. It has no validation, store or limits, so the ratio to a real node shows what
 * those cost.
 */
const server = createServer({ noDelay: true }, socket => {
  let partialLine = '';
  let replies: string[] = [];
  const flush = () => {
    socket.write(replies.join(''));
    replies = [];
  };
  socket.setEncoding('utf8');
  socket.on('error', () => {});
  socket.on('data', (chunk: string) => {
    const lines = chunk.split('\n');
    lines[0] = partialLine + lines[0];
    partialLine = lines.pop() ?? '';
    if (replies.length === 0 && lines.length > 0) setImmediate(flush);
    for (const line of lines) {
      replies.push(`${JSON.stringify(replyTo(JSON.parse(line) as Request))}\n`);
    }
  });
});

const VALUE = valueOfSize(Number(process.argv[2]));

interface Request {
  readonly op: string;
  readonly id: number;
  readonly key: string;
}

function replyTo({ op, id, key }: Request): object {
  if (op === 'set') return { id, ok: true, rev: 123_456, mod: 123_456 };
  return { id, ok: true, rev: 123_456, key, value: VALUE, create: 12_345, mod: 123_456, version: 12 };
}

// Exits with the parent process, which closes standard input.
process.stdin.on('end', () => process.exit(0)).resume();
// Raise the default backlog of 511: a client that overflows the backlog retries only after a second.
server.listen({ port: 0, host: '127.0.0.1', backlog: LISTEN_BACKLOG }, () => {
  const address = server.address();
  if (typeof address === 'object' && address !== null) console.log(`127.0.0.1:${address.port}`);
});
