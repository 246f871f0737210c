import { once } from 'node:events';
import { ClientError } from '../../client/errors.ts';
import { describeSystemError, isSystemError } from '../../src/files/system-errors.ts';
import { type ErrorCode, RaftlineError } from '../../src/wire/errors.ts';
import { outdatedNodeAdvice } from '../../src/wire/node-version.ts';
import { escapeControls, escapeInvisible, truncateText } from '../../src/wire/text.ts';
import { monotonicNow } from './clock.ts';
import { type Command, DEFAULT_ADDRESS, type Invocation, UsageError } from './command-spec.ts';
import { alignColumns } from './layout.ts';
import { PROGRAM_NAME } from './npm.ts';

/*
 * Terminal output of the CLI: results, errors and progress, with escaping and colours, and the exit status for each
 * error code.
 */

/**
 * Formats a key or value as one unambiguous line. It is JSON-quoted if it is empty, starts with a quote, has leading or
 * trailing whitespace, or contains control characters. Other invisible characters are escaped only for a terminal,
 * because a script needs the exact string.
 */
export function quoteIfNeeded(text: string): string {
  const escapeText = process.stdout.isTTY ? escapeInvisible : escapeControls;
  const isPlain = escapeText(text) === text && text !== '' && text.trim() === text && !text.startsWith('"');
  return isPlain ? text : escapeText(JSON.stringify(text));
}

/** Prints a line, and respects backpressure. */
export function print(line: string): Promise<void> {
  return write(`${line}\n`);
}

/** Prints text or bytes unchanged. */
export async function write(text: string | Uint8Array): Promise<void> {
  if (!process.stdout.write(text)) await once(process.stdout, 'drain');
}

export function printError(line: string): void {
  process.stderr.write(`${colourise('bad', 'raftline:', process.stderr)} ${escapeInvisible(line)}\n`);
}

/** ANSI SGR codes. */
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

const ignoreError = (): void => {};

/** Keeps the process running when these streams cannot be written. Repeated calls add only one listener. */
export function ignoreWriteErrors(...streams: readonly NodeJS.WritableStream[]): void {
  for (const stream of streams) stream.off('error', ignoreError).on('error', ignoreError);
}

const EXIT_OUTPUT_FAILED = 3;

/**
 * Exits when stdout cannot be written. A closed pipe (`| head -1`) is not an error; any other cause is printed. The
 * request itself may have succeeded.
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
 * than most commands.
 */
export function formatCount(number: number, singular: string, plural = `${singular}s`): string {
  const grouped = String(number).replace(/\B(?=(?:\d{3})+$)/g, ',');
  return `${grouped} ${number === 1 ? singular : plural}`;
}

/** See `EXIT_STATUS_HELP` for what each status means. */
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

/** An unknown code, from a newer node, counts as "cluster unavailable". */
export function exitStatus(code: string): number {
  return Object.hasOwn(EXIT_STATUS_BY_CODE, code) ? EXIT_STATUS_BY_CODE[code as ErrorCode] : 3;
}

/** The prefix of an error message: the command and its first argument. */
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
  const advice = outdatedNodeAdvice();
  if (advice !== undefined) printError(advice);
  if (process.env.DEBUG !== undefined && error instanceof Error) process.stderr.write(`${error.stack}\n`);
  return 3;
}

function describeFailure(error: RaftlineError): string {
  if (!(error instanceof ClientError)) return `: ${error.message}`;
  if (error.line !== undefined)
    return ` at ${error.address}: ${error.message} (${error.code})${trailingSlashHint(error)}`;
  if (error.code !== 'NODE_UNREACHABLE') return `: ${error.message}`;
  return `: ${error.message}; ${unreachableAdvice(error.address)}`;
}

/** The commands that need no arguments listen on the default address, so they are no help for any other. */
export function unreachableAdvice(address: string | undefined): string {
  if (address !== DEFAULT_ADDRESS) return 'check that a node runs there, or choose another with --address';
  const node = `a node (${PROGRAM_NAME} serve --temporary)`;
  const cluster = `a cluster (${PROGRAM_NAME} lab, or npm start in a clone)`;
  return `start ${node} or ${cluster}, or choose another node with --address`;
}

/** A hint for a user who may read `/app/` but requests `/app`, which would also match `/application`. */
function trailingSlashHint({ code, failure: { prefix } }: RaftlineError): string {
  const lacksTrailingSlash = typeof prefix === 'string' && prefix !== '' && !prefix.endsWith('/');
  return code === 'DENIED' && lacksTrailingSlash
    ? `; for the keys under it, use ${quoteIfNeeded(`${prefix}/`)}`
    : '';
}

const PROGRESS_INTERVAL_MS = 250;

/**
 * Reports progress on standard error. On a terminal, one line is overwritten each time. Elsewhere, lines are printed
 * only with `--progress`.
 */
export class ProgressReporter {
  readonly #isTerminal = process.stderr.isTTY === true;
  readonly #isEnabled: boolean;
  #lastPrintedAt = monotonicNow();
  #hasPrinted = false;

  constructor(isRequested = false) {
    this.#isEnabled = isRequested || this.#isTerminal;
  }

  update(getMessage: () => string): void {
    const now = monotonicNow();
    if (!this.#isEnabled || now - this.#lastPrintedAt < PROGRESS_INTERVAL_MS) return;
    this.#lastPrintedAt = now;
    this.#hasPrinted = true;
    process.stderr.write(this.#isTerminal ? `\r\u001b[K${getMessage()}` : `${getMessage()}\n`);
  }

  end(): void {
    if (this.#isTerminal && this.#hasPrinted) process.stderr.write('\r\u001b[K');
    this.#hasPrinted = false;
  }
}

export const PROGRESS_FLAG = {
  progress: { type: 'boolean', about: 'report progress even if standard error is not a terminal' },
} as const;
