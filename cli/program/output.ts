import { once } from 'node:events';
import { ClientError } from '../../client/errors.ts';
import { describeSystemError, type ErrorCode, isSystemError, RaftlineError } from '../../src/wire/errors.ts';
import { escapeControls, escapeInvisible, truncateText } from '../../src/wire/text.ts';
import { type Command, type Invocation, UsageError } from './command-spec.ts';

/*
 * What the command line writes to the terminal: results (`print`), errors (`complain`, `report`) and progress. Anything that
 * concerns all output, such as escaping or colours, belongs here, and so does the exit status of each error code.
 */

/**
 * A name or value as one line. Plain text stays unchanged, and other text is quoted as in JSON. Text that begins with a
 * quote is always quoted, so that each line has one meaning. Text with a space at its end is quoted, too, since the
 * space would not be seen. Invisible characters are escaped only for a terminal: a program needs the text itself.
 */
export function quoteIfNeeded(text: string): string {
  const escapeText = process.stdout.isTTY ? escapeInvisible : escapeControls;
  const isPlain = escapeText(text) === text && text !== '' && text.trim() === text && !text.startsWith('"');
  return isPlain ? text : escapeText(JSON.stringify(text));
}

/** Prints a line, and waits if the reader of the output is slow. */
export function print(line: string): Promise<void> {
  return write(`${line}\n`);
}

/** Prints text or bytes unchanged. */
export async function write(text: string | Uint8Array): Promise<void> {
  if (!process.stdout.write(text)) await once(process.stdout, 'drain');
}

/** Prints one line to standard error. */
export function printError(line: string): void {
  process.stderr.write(`${colourise('bad', 'raftline:', process.stderr)} ${escapeInvisible(line)}\n`);
}

/** The terminal codes of the colours, by their meaning. */
const COLOURS = { bad: 31, good: 32, directory: 34, heading: 1 } as const;

/** Text in colour on a terminal that supports it, unless NO_COLOR is set. Otherwise the text is unchanged. */
export function colourise(
  colour: keyof typeof COLOURS,
  text: string,
  stream: NodeJS.WriteStream = process.stdout,
): string {
  const hasColours = stream.isTTY === true && stream.hasColors();
  return hasColours ? `\u001b[${COLOURS[colour]}m${text}\u001b[0m` : text;
}

/** Formats rows as lines with aligned columns. `numbers`: the indexes of right-aligned columns. */
export function alignColumns(
  rows: readonly (readonly string[])[],
  numericColumns: ReadonlySet<number> = new Set(),
): string[] {
  const widths: number[] = [];
  for (const row of rows)
    for (const [index, cell] of row.entries()) widths[index] = Math.max(widths[index] ?? 0, cell.length);
  return rows.map(row =>
    row
      .map((cell, index) =>
        numericColumns.has(index) ? cell.padStart(widths[index] ?? 0) : cell.padEnd(widths[index] ?? 0),
      )
      .join('  ')
      .trimEnd(),
  );
}

/** Prints rows: on a terminal as columns under a heading, otherwise with tabs between the fields. */
export async function printTable(
  heading: readonly string[],
  rows: readonly (readonly string[])[],
): Promise<void> {
  if (rows.length === 0) return;
  if (process.stdout.isTTY) {
    const [first = '', ...lines] = alignColumns([heading, ...rows]);
    await print([colourise('heading', first), ...lines].join('\n'));
  } else await print(rows.map(row => row.join('\t')).join('\n'));
}

/** The exit status when the output cannot be written. */
const EXIT_OUTPUT_FAILED = 3;

/**
 * Ends this process when its output cannot be written. If the reader has closed the pipe, as `head -1` does, this is no
 * error. Otherwise the reason is printed. The request itself may have succeeded.
 */
export function exitOnOutputError(): void {
  if (process.stdout.listenerCount('error') > 0) return;
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code === 'EPIPE' || error.code === 'EOF') process.exit(0); // EOF: Windows, before Node 22
    printError(describeSystemError(error, 'standard output'));
    process.exit(EXIT_OUTPUT_FAILED);
  });
}

/**
 * Formats a count: `1 key`, `2 keys`, `1,000 keys`. `toLocaleString` is not used, since loading a locale takes longer
 * than most verbs.
 */
export function formatCount(number: number, singular: string, plural = `${singular}s`): string {
  const grouped = String(number).replace(/\B(?=(?:\d{3})+$)/g, ',');
  return `${grouped} ${number === 1 ? singular : plural}`;
}

/** 1: the key does not exist, or a condition does not hold. 2: wrong usage or a bad request. 3: no answer. 4: access denied. */
const EXIT_STATUS_BY_CODE: Readonly<Record<ErrorCode, 1 | 2 | 3 | 4>> = {
  BAD_JSON: 2,
  BAD_ENCODING: 2,
  BAD_REQUEST: 2,
  UNKNOWN_OP: 2,
  LINE_TOO_LONG: 2,
  TOO_LARGE: 2,
  WRONG_STAGE: 2,

  CONFLICT: 1,
  COMPACTED: 1,
  FUTURE_REV: 1,
  KEY_NOT_FOUND: 1,
  LEASE_EXISTS: 1,
  LEASE_NOT_FOUND: 1,
  SESSION_EXPIRED: 1,

  NOT_LEADER: 3,
  NO_LEADER: 3,
  NO_QUORUM: 3,
  NOT_INITIALISED: 3,
  ALREADY_INITIALISED: 1,
  CHANGE_IN_PROGRESS: 1,
  UNKNOWN_NODE: 2,
  NODE_UNREACHABLE: 3,
  CLUSTER_MISMATCH: 2,

  BUSY: 3,
  NO_SPACE: 3,
  SLOW_CONSUMER: 3,
  SHUTTING_DOWN: 3,

  TIMEOUT: 3,
  LEADER_LOST: 3,
  INTERNAL: 3,

  TLS_REQUIRED: 2,
  UNAUTHENTICATED: 4,
  DENIED: 4,
  LIMIT_REACHED: 4,
};

/** The exit status for an error code. An unknown code, from a newer node, counts as no answer. */
export function exitStatus(code: string): number {
  return Object.hasOwn(EXIT_STATUS_BY_CODE, code) ? EXIT_STATUS_BY_CODE[code as ErrorCode] : 3;
}

/** The beginning of an error message: the verb and its first word. */
export function errorPrefixOf({ name }: Command, { args: [first] }: Invocation): string {
  return first === undefined ? name : `${name} ${first === '' ? '""' : truncateText(quoteIfNeeded(first))}`;
}

/** Prints on one line what failed, at which node, why, and what to do. Returns the exit status. */
export function reportError(error: unknown, prefix: string): number {
  if (error instanceof UsageError) {
    printError(error.message);
    return 2;
  }
  if (error instanceof RaftlineError) {
    printError(`${prefix}${describeFailure(error)}`);
    return exitStatus(error.code);
  }
  if (isSystemError(error)) {
    printError(`${prefix}: ${describeSystemError(error, 'it')}`);
    return 2;
  }
  const message = error instanceof Error ? error.message : String(error);
  printError(`${prefix} failed: ${message}`);
  if (process.env.DEBUG !== undefined && error instanceof Error) process.stderr.write(`${error.stack}\n`);
  return 3;
}

function describeFailure(error: RaftlineError): string {
  if (!(error instanceof ClientError)) return `: ${error.message}`;
  if (error.line !== undefined)
    return ` at ${error.address}: ${error.message} (${error.code})${trailingSlashHint(error)}`;
  if (error.code !== 'NODE_UNREACHABLE') return `: ${error.message}`;
  return `: ${error.message}; start a node there (raftline serve), or name another with --address`;
}

/** What helps a user who has rights to `/app/` and asks for `/app`, which would also show `/application`. */
function trailingSlashHint({ code, failure: { prefix } }: RaftlineError): string {
  const isName = typeof prefix === 'string' && prefix !== '' && !prefix.endsWith('/');
  return code === 'DENIED' && isName ? `; for the keys below it, write ${quoteIfNeeded(`${prefix}/`)}` : '';
}

/** Milliseconds between two reports of progress. */
const PROGRESS_INTERVAL_MS = 250;

/**
 * Reports progress on standard error. On a terminal, one line is overwritten each time. Elsewhere, lines are printed
 * only with `--progress`.
 */
export class ProgressReporter {
  readonly #isTerminal = process.stderr.isTTY === true;
  readonly #isEnabled: boolean;
  #lastPrintedAt = performance.now();
  #hasPrinted = false;

  constructor(isRequested: boolean) {
    this.#isEnabled = isRequested || this.#isTerminal;
  }

  /** Prints the progress, unless it was printed a moment ago. */
  update(getMessage: () => string): void {
    const now = performance.now();
    if (!this.#isEnabled || now - this.#lastPrintedAt < PROGRESS_INTERVAL_MS) return;
    this.#lastPrintedAt = now;
    this.#hasPrinted = true;
    process.stderr.write(this.#isTerminal ? `\r\u001b[K${getMessage()}` : `${getMessage()}\n`);
  }

  /** Clears the line on the terminal. */
  end(): void {
    if (this.#isTerminal && this.#hasPrinted) process.stderr.write('\r\u001b[K');
    this.#hasPrinted = false;
  }
}

/** The flag of all verbs that report progress. */
export const PROGRESS_FLAG = {
  progress: { type: 'boolean', about: 'say how far it is, although standard error is no terminal' },
} as const;
