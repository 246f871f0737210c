// A starting point for `raftline judge`. The contract is in docs/guides/build-your-own.md of the raftline package.
import { createServer, type Socket } from 'node:net';
import { parseArgs } from 'node:util';

type Message = Record<string, unknown>;

function parseAddress(text: string): { host: string; port: number } {
  const [host, port] = text.split(':');
  return { host, port: Number(port) };
}

function parseFlags() {
  const string = { type: 'string' } as const;
  const options = { id: string, listen: string, nodes: string, data: string, voters: string };
  const { id, listen, nodes, data, voters } = parseArgs({ options }).values;
  if (!id || !listen || !nodes || !data) throw new Error('--id, --listen, --nodes and --data are required');
  const pairs = nodes.split(',').map(item => item.split('='));
  return {
    id,
    listen: parseAddress(listen),
    nodes: new Map(pairs.map(([nodeId, address]) => [nodeId, parseAddress(address)])),
    data,
    voters: voters?.split(','),
  };
}

function failure(message: string): Message {
  return { ok: false, error: { message } };
}

/** Returns the reply to a request. */
async function handle(request: Message): Promise<Message> {
  if (request.op === 'ping') return { ok: true };
  return failure('unknown op');
}

function parseRequest(line: string): Message | undefined {
  try {
    const request = JSON.parse(line);
    return typeof request === 'object' && request !== null ? request : undefined;
  } catch {
    return undefined;
  }
}

async function serve(socket: Socket): Promise<void> {
  let partialLine = '';
  for await (const text of socket.setEncoding('utf8')) {
    const lines = text.split('\n');
    lines[0] = partialLine + lines[0];
    partialLine = lines.pop() ?? '';
    for (const line of lines) {
      const request = parseRequest(line);
      const reply = request === undefined ? failure('expected a JSON object') : await handle(request);
      socket.write(`${JSON.stringify(reply)}\n`);
    }
  }
}

const flags = parseFlags();
createServer({ noDelay: true }, socket => {
  // The other side may disconnect at any time. Any other error is a bug, and ends the process.
  socket.on('error', () => {});
  serve(socket).catch(error => {
    if (error !== socket.errored) throw error;
  });
}).listen(flags.listen, () => console.log(`${flags.id} listens on port ${flags.listen.port}`));
