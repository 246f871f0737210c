import { once } from 'node:events';
import type { Socket } from 'node:net';
import { expect } from 'chai';

/** Reads a whole backup over this connection, expects it to succeed, and returns its size. */
export async function readBackup(socket: Socket, timeoutMs: number): Promise<number> {
  let tail = '';
  socket.on('data', (chunk: Buffer) => {
    tail = (tail + chunk.subarray(-300).toString()).slice(-300);
  });
  socket.end(`${JSON.stringify({ op: 'backup', timeout: timeoutMs })}\n`);
  await once(socket, 'close');
  expect(JSON.parse(tail.trimEnd().split('\n').at(-1) ?? '')).to.include({ ok: true });
  return socket.bytesRead;
}
