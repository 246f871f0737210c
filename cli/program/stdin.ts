import { UsageError } from './command-spec.ts';

export async function readStdin(commandName: string, limit: number): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of process.stdin) {
    chunks.push(chunk);
    size += chunk.length;
    if (size > limit) {
      const subject = commandName === 'txn' ? 'a request' : 'a value';
      throw new UsageError(
        `${commandName}: standard input exceeds the size limit of ${subject} (${limit} bytes)`,
      );
    }
  }
  return Buffer.concat(chunks);
}
