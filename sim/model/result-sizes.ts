import { itemBytes, MAX_PAYLOAD_BYTES } from './reads.ts';

interface Result {
  readonly key?: string;
  readonly value?: string | null;
  readonly prev?: Result | null;
  readonly entries?: readonly Result[];
  readonly results?: readonly Result[];
}

const MAX_TICKET_CHARACTERS = 144 * 2 ** 20;
const MAX_ORDINARY_VALUE_BYTES = 1_000_000;

/** Measures the results of one write: as JSON or, if its log entry has a `ticket`, in characters. */
export class ResultSizes {
  readonly limit: number;
  /** The bytes of the one large value that does not count. */
  exempted = 0;
  readonly #hasTicket: boolean;

  constructor(hasTicket: boolean) {
    this.#hasTicket = hasTicket;
    this.limit = hasTicket ? MAX_TICKET_CHARACTERS : MAX_PAYLOAD_BYTES;
  }

  ofEntry(entry: Result): number {
    return this.#hasTicket ? 64 + (entry.key ?? '').length + (entry.value ?? '').length : itemBytes(entry);
  }

  ofResult(result: Result): number {
    if (!this.#hasTicket) return itemBytes(result);
    if (result.results !== undefined)
      return result.results.reduce((sum, inner) => sum + this.ofResult(inner), 0);
    const own = this.ofEntry(result) + (result.prev?.value ?? '').length;
    return (result.entries ?? []).reduce((sum, entry) => sum + this.ofEntry(entry), own);
  }

  /** Called for a result that does not fit. */
  exemptLargeValue({ value, prev, entries = [] }: Result): void {
    if (this.#hasTicket || this.exempted > 0 || entries.length > 1) return;
    const text = value ?? prev?.value ?? entries[0]?.value ?? '';
    const jsonBytes = itemBytes(text) - 1;
    if (Buffer.byteLength(text) > MAX_ORDINARY_VALUE_BYTES || jsonBytes > MAX_PAYLOAD_BYTES)
      this.exempted = jsonBytes;
  }
}
