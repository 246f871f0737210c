import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import {
  type JournalOptions,
  type OpenedJournal,
  openJournal,
  openLocked,
} from '../../../server/disk/journal-open.ts';
import { encodeEntryLine } from '../../../server/disk/record.ts';
import type { Batch, StorageListener } from '../../../server/ports/storage.ts';
import { withWindowsRules } from '../../../sim/disk/windows-rules.ts';
import { yieldToEventLoop } from '../../../src/ports/clock.ts';
import type { Entry, Position, Vote } from '../../../src/raft/log.ts';
import { makeScratchDirectory } from '../../shared/scratch.ts';
import { isSimulated } from '../../shared/simulated.ts';

/** The temporary directories of a test, and the journals that it leaves open. */
export class TempJournals {
  readonly #paths: string[] = [];
  readonly #open: TestJournal[] = [];

  directory(): string {
    const path = makeScratchDirectory();
    this.#paths.push(path);
    return join(path, 'data');
  }

  /** Opens a directory as node n1, unless the options say otherwise. Only real processes take its lock. */
  async open(path: string, options: TestJournalOptions = {}): Promise<TestJournal> {
    if (isSimulated()) return this.openUnlocked(path, options);
    const journal = await TestJournal.open(path, options);
    this.#open.push(journal);
    return journal;
  }

  /**
   * Opens a directory that nobody else uses, without locking it. On Linux, locking spawns a process, which costs more
   * than reading a small log.
   */
  openUnlocked(path: string, options: TestJournalOptions = {}): TestJournal {
    const journal = TestJournal.openUnlocked(path, options);
    this.#open.push(journal);
    return journal;
  }

  async clean(): Promise<void> {
    for (const journal of this.#open.splice(0)) await journal.close();
    for (const path of this.#paths.splice(0)) rmSync(path, { recursive: true, force: true });
  }
}

export interface TestJournalOptions extends Partial<JournalOptions> {
  readonly node?: string;
  readonly cluster?: string;
}

/** The contents of a batch. Omitted fields are not written. */
export interface BatchContents {
  readonly vote?: Vote;
  readonly resetTo?: Position;
  readonly entries?: readonly Entry[];
  readonly commit?: number;
}

/** A journal with the marks and errors that it reported. Its disk enforces the file rules of Windows. */
export class TestJournal implements StorageListener {
  readonly durableMarks: number[] = [];
  readonly fatal: Error[] = [];
  readonly warnings: string[] = [];
  #opened: OpenedJournal | undefined;
  #mark = 0;
  #isClosed = false;
  #waiting: { readonly mark: number; readonly resolve: () => void }[] = [];

  /** Opens a directory without locking it, so that a test can abandon the journal to simulate a power loss. */
  static openUnlocked(path: string, { node = 'n1', cluster, ...options }: TestJournalOptions): TestJournal {
    const journal = new TestJournal();
    journal.#opened = openLocked(path, cluster === undefined ? { node } : { node, cluster }, {
      clock: currentPlatform().clock,
      fatal: error => journal.fatal.push(error),
      warn: message => journal.warnings.push(message),
      ...options,
      files: withWindowsRules(options.files ?? REAL_FILE_SYSTEM),
    });
    journal.#opened.storage.listener = journal;
    return journal;
  }

  static async open(
    path: string,
    { node = 'n1', cluster, ...options }: TestJournalOptions,
  ): Promise<TestJournal> {
    const journal = new TestJournal();
    const identity = cluster === undefined ? { node } : { node, cluster };
    journal.#opened = await openJournal(path, identity, {
      clock: currentPlatform().clock,
      fatal: error => journal.fatal.push(error),
      warn: message => journal.warnings.push(message),
      ...options,
      files: withWindowsRules(options.files ?? REAL_FILE_SYSTEM),
    });
    journal.#opened.storage.listener = journal;
    return journal;
  }

  get opened(): OpenedJournal {
    if (this.#opened === undefined) throw new Error('not open');
    return this.#opened;
  }

  get storage(): OpenedJournal['storage'] {
    return this.opened.storage;
  }

  onDurable(mark: number): void {
    this.durableMarks.push(mark);
    for (const waiter of this.#waiting.filter(other => other.mark <= mark)) waiter.resolve();
    this.#waiting = this.#waiting.filter(other => other.mark > mark);
  }

  /** Writes a batch, and returns its mark. */
  write({ vote, resetTo, entries = [], commit }: BatchContents): number {
    this.#mark += 1;
    const batch: Batch = { mark: this.#mark, vote, resetTo, entries, commit };
    this.storage.write(batch);
    return this.#mark;
  }

  /** Resolves when the journal reports this mark as durable. */
  durable(mark: number): Promise<void> {
    if ((this.durableMarks.at(-1) ?? 0) >= mark) return Promise.resolve();
    return new Promise(resolve => this.#waiting.push({ mark, resolve }));
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.storage.close();
  }
}

/** Creates an entry whose key and value encode its index and term. */
export function entry(index: number, term = 1, text = ''): Entry {
  const result: Entry = {
    index,
    term,
    command: { op: 'set', key: `/${index}`, value: `${term}${text}` },
    size: 40,
  };
  encodeEntryLine(result);
  return result;
}

export function entries(from: number, to: number, term = 1, text = ''): Entry[] {
  return Array.from({ length: to - from + 1 }, (_, index) => entry(from + index, term, text));
}

/** A summary of entries, for comparisons. */
export function summarize(list: readonly Entry[]): string[] {
  return list.map(({ index, term, command }) => JSON.stringify([index, term, command]));
}

/** The files of a log, in order. */
export function segments(path: string): string[] {
  return readdirSync(join(path, 'log'))
    .sort()
    .map(name => join(path, 'log', name));
}

/** The contents of every file in a data directory, by path. */
export function contents(path: string): Record<string, string> {
  const names = readdirSync(path, { recursive: true, withFileTypes: true }).filter(file => file.isFile());
  return Object.fromEntries(
    names.map(file => {
      const full = join(file.parentPath, file.name);
      // Skip reading empty files: on Windows, the empty lock file is unreadable while a node holds it.
      return [full, statSync(full).size === 0 ? '' : readFileSync(full, 'latin1')];
    }),
  );
}

/** Resolves when all callbacks that are due have run. */
export async function flushCallbacks(): Promise<void> {
  await yieldToEventLoop(currentPlatform().clock);
  await yieldToEventLoop(currentPlatform().clock);
}
