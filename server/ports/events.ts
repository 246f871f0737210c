import { writeSync } from 'node:fs';
import { createRequire } from 'node:module';
import { format } from 'node:util';
import type debug from 'debug';

/** A structured log event for the operator. */
export interface NodeEvent {
  /** A stable identifier that tools can match on. */
  readonly event: string;
  /** `warn`: the operator should act. `error`: the node is exiting, or has stopped serving. */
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

/** Lets a node skip detecting events when nobody is listening. */
export function hasListeners(): boolean {
  return listeners.size > 0;
}

/** Passes an event to the listeners. Without listeners, warnings and errors are printed. */
export function emitEvent(event: NodeEvent): void {
  for (const listener of listeners) listener(event);
  if (listeners.size === 0 && event.level !== 'info') printErrorSync(`raftline: ${event.message}`);
}

/** Writes to stderr synchronously, since the process may be about to exit. Failures are ignored. */
export function printErrorSync(line: string): void {
  try {
    writeSync(2, `${line}\n`);
  } catch {
    // Standard error is closed, or its reader is too slow. A lost message is no reason to stop.
  }
}

/** When this much output is waiting for the reader of stderr, further lines are dropped and counted. */
const MAX_BUFFERED_STDERR_BYTES = 1_048_576;

/** Logs a line, formatted like `util.format`. */
export type Log = (...parts: unknown[]) => void;

let droppedLines = 0;

/** A `debug` logger for the namespace `raftline:NAME`, enabled with `DEBUG=raftline:*`. */
export function logger(name: string): Log {
  return enabledLogger(name) ?? (() => {});
}

/** Like `logger`, but undefined while the namespace is off, so that a hot path need not prepare its line. */
export function enabledLogger(name: string): Log | undefined {
  // Loading the package would add about 10% to the startup time.
  if (!process.env.DEBUG) return undefined;
  const createDebug = createRequire(import.meta.url)('debug') as typeof debug;
  const log = createDebug(`raftline:${name}`);
  if (!log.enabled) return undefined;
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
