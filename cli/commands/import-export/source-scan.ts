import type { ImportedKey } from '../../../client/tooling/import/import-planner.ts';
import { SourceSummary } from '../../../client/tooling/import/source-summary.ts';
import { isEmptyDocument } from '../../../config/document/flatten.ts';
import { hashOfText } from '../../../server/state/digest.ts';
import { isBinaryKey } from '../../../src/wire/binary-key.ts';
import { isLargeValue } from '../../../src/wire/fields.ts';
import { UsageError } from '../../program/command-spec.ts';
import { formatCount, quoteIfNeeded } from '../../program/output.ts';
import type { ProgressReporter } from '../../program/progress.ts';
import { summariseProblems } from './key-directory.ts';
import type { KeySource } from './key-sources.ts';

/** The result of the validation pass. */
export interface SourceScan {
  readonly count: number;
  /** Whether there is nothing to import, except perhaps the outline of an empty document. */
  readonly isEmpty: boolean;
  /** Whether any value is not empty, even that of a skipped key. */
  readonly hasValues: boolean;
  readonly leased: number;
  /** All keys, if they are needed to find those to remove. */
  readonly keys: ReadonlySet<string>;
  /** The keys whose values are masked in the source. */
  readonly keptKeys: readonly string[];
  /** The index of the last occurrence of each duplicate key. */
  readonly repeated: ReadonlyMap<string, number>;
  /** The first key that is binary or has a large value, which the stages before 4 reject. */
  readonly extendedKey: string | undefined;
  /** Of the keys to write. Undefined if some are duplicates. */
  readonly summary: SourceSummary | undefined;
}

/** Validates the whole source before any write. Throws if an item cannot be written. */
export async function scanSource(
  source: KeySource,
  needsKeys: boolean,
  progress: ProgressReporter,
): Promise<SourceScan> {
  const keys = new Set<string>();
  const keptKeys: string[] = [];
  const problems: string[] = [];
  const duplicates = new DuplicateDetector();
  const summary = new SourceSummary();
  let keyCount = 0;
  let leased = 0;
  let isEmpty = true;
  let hasValues = false;
  let extendedKey: string | undefined;
  for await (const { key, value = '', fault, isLeased, isKept } of source.read()) {
    hasValues ||= value !== '';
    if (fault !== undefined) problems.push(fault);
    else if (isLeased) leased += 1;
    else {
      keyCount += 1;
      isEmpty &&= keyCount === 1 && isEmptyDocument([[key, value]]);
      duplicates.add(key);
      if (isLargeValue(value) || isBinaryKey(key)) extendedKey ??= key;
      if (needsKeys) keys.add(key);
      if (isKept) keptKeys.push(key);
      else summary.add(key, value);
    }
    progress.update(() => `${formatCount(keyCount, 'key')} read`);
  }
  if (problems.length > 0)
    throw new UsageError(
      `import: ${summariseProblems(problems)}; move files that are not configuration out of ${source.name}`,
    );
  const duplicateHashes = duplicates.duplicateHashes();
  const repeated = new Map<string, number>();
  let index = 0;
  if (duplicateHashes.size > 0)
    for await (const { key, isLeased } of source.read()) {
      if (!isLeased && duplicateHashes.has(hashKey(key))) repeated.set(key, index);
      index += 1;
    }
  return {
    count: keyCount,
    isEmpty,
    hasValues,
    leased,
    keys,
    keptKeys,
    repeated,
    extendedKey,
    summary: repeated.size === 0 ? summary : undefined,
  };
}

/** Finds duplicate keys with only 8 bytes per key, because a source can have many millions. */
class DuplicateDetector {
  #hashes = new Float64Array(1_024);
  #size = 0;

  add(key: string): void {
    if (this.#size === this.#hashes.length) {
      const larger = new Float64Array(this.#size * 2);
      larger.set(this.#hashes);
      this.#hashes = larger;
    }
    this.#hashes[this.#size] = hashKey(key);
    this.#size += 1;
  }

  /** The hashes that were added more than once, which includes rare collisions. */
  duplicateHashes(): ReadonlySet<number> {
    const sorted = this.#hashes.subarray(0, this.#size).sort();
    return new Set(sorted.filter((hash, index) => index > 0 && hash === sorted[index - 1]));
  }
}

/** A 53-bit hash. */
function hashKey(key: string): number {
  const { high, low } = hashOfText(key);
  return (high >>> 0) * 2 ** 21 + (low >>> 11);
}

/** The keys to write. For a duplicate key, the last value wins. */
export async function* keysToWrite(source: KeySource, { repeated }: SourceScan): AsyncGenerator<ImportedKey> {
  let index = -1;
  for await (const { key, value, isLeased, isKept } of source.read()) {
    index += 1;
    if (isLeased || isKept || (repeated.get(key) ?? index) !== index) continue;
    if (value === undefined)
      throw new UsageError(
        `import: ${quoteIfNeeded(key)} changed during the import and cannot be read; run the import again`,
      );
    yield { key, value };
  }
}
