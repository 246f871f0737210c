import type { Entry } from '../../src/raft/log.ts';
import { parseJson } from '../../src/wire/json.ts';
import { PREFIX_LENGTH } from './checksum.ts';

/** Caches the last decoded entry, since applying an entry reads its command several times. */
let lastDecoded: { readonly entry: EncodedEntry; readonly command: unknown } | undefined;

/**
 * An entry that keeps its record outside the JavaScript heap, and decodes its command on demand. At startup a node loads
 * its whole log since the last snapshot, which can take far more memory than the running node needed.
 */
export class EncodedEntry implements Entry {
  readonly index: number;
  readonly term: number;
  readonly size: number;
  /**
   * The memory that holds the record at `#offset`. Small records share Node's buffer pool. The entry keeps no `Buffer`,
   * because a `Buffer` object would take more heap than the entry itself.
   */
  readonly #memory: ArrayBufferLike;
  readonly #offset: number;
  line: string | undefined = undefined;

  /** `record` includes its newline, and its checksum must have been verified. */
  constructor({ index, term }: Entry, record: Uint8Array) {
    const { buffer, byteOffset, length } = record;
    this.index = index;
    this.term = term;
    this.size = length - 1;
    this.#memory = buffer;
    this.#offset = byteOffset;
  }

  get bytes(): Buffer {
    return Buffer.from(this.#memory, this.#offset, this.size + 1);
  }

  get command(): unknown {
    if (lastDecoded?.entry !== this) {
      const [, , command] = parseJson(this.bytes.toString('utf8', PREFIX_LENGTH, this.size)) as unknown[];
      lastDecoded = { entry: this, command };
    }
    return lastDecoded.command;
  }
}
