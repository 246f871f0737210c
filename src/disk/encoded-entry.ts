import type { Entry } from '../raft/log.ts';
import { decodeRecord } from './record.ts';

/** Caches the last decoded entry, since applying an entry reads its command several times. */
let lastDecoded: { readonly entry: EncodedEntry; readonly command: unknown } | undefined;

/**
 * An entry that keeps its record in a buffer outside the JavaScript heap, and decodes its command on demand. At startup
 * a node loads its whole log since the last snapshot, which can take far more memory than the running node needed.
 */
export class EncodedEntry implements Entry {
  readonly index: number;
  readonly term: number;
  readonly size: number;
  readonly bytes: Buffer;
  line: string | undefined = undefined;

  constructor({ index, term, size }: Entry, record: string) {
    this.index = index;
    this.term = term;
    this.size = size;
    this.bytes = Buffer.from(`${record}\n`);
  }

  get command(): unknown {
    if (lastDecoded?.entry !== this) {
      const [, , command] = decodeRecord(this.bytes.toString('utf8', 0, this.bytes.length - 1)) as unknown[];
      lastDecoded = { entry: this, command };
    }
    return lastDecoded.command;
  }
}
