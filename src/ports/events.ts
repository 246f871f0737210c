import { writeSync } from 'node:fs';
import { createRequire } from 'node:module';
import { format } from 'node:util';
import type debug from 'debug';

/** An event in the life of a node, reported to its operator. */
export interface NodeEvent {
  /** The kind of event: a fixed word that programs can search for. */
  readonly event: string;
  /** `warn`: the operator should do something about it. `error`: the node ends. */
  readonly level: 'info' | 'warn' | 'error';
  /** The node that the message is about, if it is about one. */
  readonly node?: string;
  /** A complete sentence. */
  readonly message: string;
  readonly [detail: string]: unknown;
}

/** The listeners are shared by all nodes of this process, like standard error. */
const listeners = new Set<(event: NodeEvent) => void>();

/** Calls the listener with every event of the nodes of this process. Returns a function that removes the listener. */
export function addEventsListener(listener: (event: NodeEvent) => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

/** Whether there are listeners. Without them, nodes need not look for events. */
export function hasListeners(): boolean {
  return listeners.size > 0;
}

/** Passes an event to the listeners. Without listeners, warnings and errors are printed. */
export function emitEvent(event: NodeEvent): void {
  for (const listener of listeners) listener(event);
  if (listeners.size === 0 && event.level !== 'info') printErrorSync(`raftline: ${event.message}`);
}

/**
 * Writes a line to standard error synchronously, since the process may be about to end. If that fails, the line is
 * lost.
 */
export function printErrorSync(line: string): void {
  try {
    writeSync(2, `${line}\n`);
  } catch {
    // Standard error is closed, or its reader is too slow. A lost message is no reason to stop.
  }
}

/**
 * The most bytes that may wait for a reader of standard error. Beyond that, lines are dropped, and the next line says
 * how many.
 */
const MAX_BUFFERED_STDERR_BYTES = 1_048_576;

/** Logs a line, formatted like `util.format`. */
export type Log = (...parts: unknown[]) => void;

let droppedLines = 0;

/**
 * A logger of the namespace `raftline:NAME`, silent unless `DEBUG` asks for it (`DEBUG=raftline:*`). When standard
 * error is not read, lines are dropped, so that they do not fill the memory.
 */
export function logger(name: string): Log {
  // Loading the package would take a tenth of the time in which a node starts.
  if (!process.env.DEBUG) return () => {};
  const createDebug = createRequire(import.meta.url)('debug') as typeof debug;
  const log = createDebug(`raftline:${name}`);
  log.log = (...parts) => {
    if (process.stderr.writableLength > MAX_BUFFERED_STDERR_BYTES) {
      droppedLines += 1;
      return;
    }
    const droppedNotice =
      droppedLines > 0 ? `(${droppedLines} lines dropped: standard error was not read)\n` : '';
    droppedLines = 0;
    process.stderr.write(`${droppedNotice}${format(...parts)}\n`);
  };
  return (...parts) => log(...(parts as [unknown]));
}
