import { MAX_PAGE_BYTES } from '../../src/kv/list.ts';
import { isLargeValue } from '../../src/wire/fields.ts';
import { jsonBytesOf } from '../../src/wire/json.ts';
import { type KeyOp, operationsOf } from '../../src/wire/key-ops.ts';
import { MAX_LARGE_RESULT_CHARACTERS } from '../../src/wire/limits.ts';
import type { WriteRequest } from '../../src/wire/ops.ts';
import { longStringBytes, OBJECT_BYTES } from '../memory/sizes.ts';

const ENTRY_OVERHEAD_CHARACTERS = 64;

/** The size limit for the entries of a range: bytes of JSON, or else the sum of `charactersOfEntry`. */
export interface PageLimit {
  readonly maxBytes: number;
  readonly isJson: boolean;
  /** Called as a page grows, and when it is complete. It may empty the list, if this node has no use or room for it. */
  readonly offerEntries?: ((entries: ResultEntry[]) => void) | undefined;
}

/** The fields of a command that concern its results. */
export interface ResultTerms {
  readonly ticket?: string;
  /** Never logged. A node adds it to a command with a ticket, whose results are no part of the state. */
  readonly keepsEntries?: (entries: object[]) => boolean;
}

interface ResultEntry {
  readonly key?: string;
  readonly value?: string | null;
}

/** The fields of an operation's result that can hold stored values. */
interface OperationResult extends ResultEntry {
  readonly prev?: ResultEntry | null;
  readonly keys?: readonly string[];
  readonly entries?: readonly ResultEntry[];
  readonly results?: readonly OperationResult[];
}

/** The approximate size of an entry, computed in constant time from the string lengths. */
export function charactersOfEntry({ key, value }: ResultEntry): number {
  return ENTRY_OVERHEAD_CHARACTERS + (key?.length ?? 0) + (value?.length ?? 0);
}

/** The size of a result and of the entries in it. Counting stops once it exceeds `limit`. */
function charactersOfResult(result: OperationResult, limit: number): number {
  let characters = charactersOfEntry(result) + (result.prev?.value?.length ?? 0);
  for (const part of result.entries ?? result.results ?? []) {
    if (characters > limit) break;
    characters += charactersOfResult(part, limit - characters);
  }
  return characters;
}

export function isLargerThan(result: object, maxCharacters: number): boolean {
  return charactersOfResult(result, maxCharacters) > maxCharacters;
}

/** The memory of the lists in a result, without their strings. Unlike the other sizes here, this one is local. */
export function objectBytesOfResult(result: object): number {
  const { keys, entries, results }: OperationResult = result;
  const { returnedName, returnedKey, operationResult } = OBJECT_BYTES;
  const bytes = (keys?.length ?? 0) * returnedName + (entries?.length ?? 0) * returnedKey;
  return results?.reduce((sum, each) => sum + operationResult + objectBytesOfResult(each), bytes) ?? bytes;
}

/** The memory of the long values in a result, if it does not share them. This size is local too. */
export function longValueBytesOfResult(result: object): number {
  const { value, prev, entries, results }: OperationResult = result;
  let bytes = longStringBytes(value ?? '') + longStringBytes(prev?.value ?? '');
  for (const part of entries ?? results ?? []) bytes += longValueBytesOfResult(part);
  return bytes;
}

/** Whether a write returns stored values, and has a size limit for them. */
export function mayHaveLargeResult(write: WriteRequest): boolean {
  const returnsValues = (op: KeyOp) => op.op === 'range' || ('prev' in op && op.prev === true);
  if (write.op === 'txn') return operationsOf(write).some(returnsValues);
  return write.op === 'remove' && write.to !== undefined && returnsValues(write);
}

/**
 * Limits the size of the results of one write. A write that exceeds the limit fails, so all versions of raftline must
 * count sizes alike, or their states would diverge.
 *
 * Ordinary results must fit in `MAX_PAGE_BYTES`. A write with a `ticket` comes from the etcd API, and has a higher
 * limit. Its results only refer to stored values, and the nodes that do not reply drop them as they are counted.
 */
export class ResultBudget {
  readonly maxBytes: number;
  readonly #isJson: boolean;
  readonly #keepsEntries: ResultTerms['keepsEntries'];
  #bytesLeft: number;
  #hasExemptedValue = false;

  constructor({ ticket, keepsEntries }: ResultTerms) {
    this.#keepsEntries = keepsEntries;
    this.#isJson = ticket === undefined;
    this.maxBytes = this.#isJson ? MAX_PAGE_BYTES : MAX_LARGE_RESULT_CHARACTERS;
    this.#bytesLeft = this.maxBytes;
  }

  /** Negative once the results are too large. */
  get bytesLeft(): number {
    return this.#bytesLeft;
  }

  get pageLimit(): PageLimit {
    const limit = { maxBytes: this.#bytesLeft, isJson: this.#isJson };
    if (this.#keepsEntries === undefined) return limit;
    return Object.assign(limit, { offerEntries: (entries: ResultEntry[]) => this.#offerEntries(entries) });
  }

  /** Dropped entries are charged at once, so that all nodes reach the same verdict. */
  #offerEntries(entries: ResultEntry[]): void {
    if (this.#keepsEntries?.(entries) !== false) return;
    for (const entry of entries.splice(0)) this.#bytesLeft -= charactersOfEntry(entry);
  }

  /** Charges for the result of an operation other than a nested transaction. */
  charge(result: object): void {
    if (!this.#isJson) {
      this.#bytesLeft -= charactersOfResult(result, this.#bytesLeft);
      return;
    }
    this.#bytesLeft -= jsonBytesOf(result) + 1;
    if (this.#bytesLeft >= 0 || this.#hasExemptedValue) return;
    // A value written with `large` exceeds the limit by itself. Exempt one, or no transaction could read it.
    const { prev, entries, value: ownValue } = result as OperationResult;
    const value = (entries?.length === 1 ? entries[0]?.value : (prev?.value ?? ownValue)) ?? '';
    this.#hasExemptedValue = isLargeValue(value);
    if (this.#hasExemptedValue) this.#bytesLeft += jsonBytesOf(value);
  }

  /** Charges for the JSON around the results of a nested transaction. Its last result needs no comma. */
  chargeNested(succeeded: boolean, resultCount: number): void {
    if (this.#isJson)
      this.#bytesLeft -= jsonBytesOf({ succeeded, results: [] }) + (resultCount === 0 ? 1 : 0);
  }
}
