import { createReadStream, mkdtempSync, rmSync, statSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Larger piped input is spilled to a temporary file. */
const MAX_IN_MEMORY_BYTES = 16_777_216;
const READ_CHUNK_BYTES = 65_536;

/**
 * An input that can be read several times: a file, or a copy of piped input. A large copy is kept in an unlinked
 * temporary file, which the system removes when this process exits.
 */
export class RepeatableInput {
  readonly #path: string;
  /** Piped input, buffered in memory up to `MAX_IN_MEMORY_BYTES`. */
  #memoryCopy: Buffer[] | undefined;
  /** Piped input, spilled to disk once it exceeds that limit. */
  #spoolFile: FileHandle | undefined;

  private constructor(path: string) {
    this.#path = path;
  }

  /** `from`: the path of a file, or `-` for standard input. */
  static async open(from: string): Promise<RepeatableInput> {
    const input = new RepeatableInput(from);
    if (from === '-') await input.#spool(process.stdin);
    else if (!statSync(from).isFile()) await input.#spool(createReadStream(from));
    return input;
  }

  /** The whole input, from its beginning. */
  async *read(): AsyncGenerator<Buffer> {
    if (this.#spoolFile !== undefined) yield* readChunks(this.#spoolFile);
    else yield* this.#memoryCopy ?? createReadStream(this.#path);
  }

  async close(): Promise<void> {
    await this.#spoolFile?.close();
  }

  async #spool(stream: AsyncIterable<Buffer>): Promise<void> {
    let copy: Buffer[] = [];
    let size = 0;
    for await (const chunk of stream) {
      copy.push(chunk);
      size += chunk.length;
      if (size <= MAX_IN_MEMORY_BYTES) continue;
      this.#spoolFile ??= await openUnlinkedTempFile();
      for (const buffered of copy) await this.#spoolFile.appendFile(buffered);
      copy = [];
    }
    this.#memoryCopy = copy;
  }
}

/** Opens a temporary file that only this user can read, and unlinks it. */
async function openUnlinkedTempFile(): Promise<FileHandle> {
  const directory = mkdtempSync(join(tmpdir(), 'raftline-'));
  try {
    return await open(join(directory, 'input'), 'wx+', 0o600);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Reads the whole file without a stream, which would close the handle and prevent rereading. */
async function* readChunks(file: FileHandle): AsyncGenerator<Buffer> {
  for (let offset = 0; ;) {
    const { bytesRead, buffer } = await file.read(
      Buffer.allocUnsafe(READ_CHUNK_BYTES),
      0,
      READ_CHUNK_BYTES,
      offset,
    );
    if (bytesRead === 0) return;
    offset += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}
