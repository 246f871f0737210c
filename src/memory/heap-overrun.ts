/*
 * V8 aborts a process as soon as its live objects exceed the heap limit, even if most of them would be garbage a moment
 * later. Only a callback in C++ can raise the limit then, and the only harmless one within reach belongs to V8's
 * debugger. So a node with a well-filled heap enables the debugger, in a session within the process that opens no port.
 */
import type { Session } from 'node:inspector';
import { getHeapStatistics } from 'node:v8';

/** What the debugger adds to the heap, mostly an index of each script's lines: 0.7 MB, or 1.8 MB with gRPC loaded. */
const MAX_DEBUGGER_BYTES = 2_000_000;

/** Set while the debugger is enabled. `limitBytes` is the limit before any overrun. */
let tolerance: { readonly session: Session; readonly limitBytes: number; isRaised: boolean } | undefined;
/** V8 calls only one callback at its limit, and an operator may want that of Node.js, which writes a heap snapshot. */
let isUnavailable = /--heapsnapshot.near.heap.limit/.test(`${process.execArgv} ${process.env.NODE_OPTIONS}`);

/** From now on, V8 raises its limit fourfold instead of aborting. */
export function tolerateOverrun(): void {
  if (tolerance !== undefined || isUnavailable) return;
  try {
    tolerance = { session: enableDebugger(), limitBytes: currentLimitBytes(), isRaised: false };
  } catch {
    isUnavailable = true; // Node.js was built without the inspector, or its permission model forbids it.
  }
}

export function isOverrunTolerated(): boolean {
  return tolerance !== undefined;
}

export function debuggerBytes(): number {
  return isOverrunTolerated() ? MAX_DEBUGGER_BYTES : 0;
}

/** Returns whether V8 has raised its limit since the last call. */
export function noticeOverrun(): boolean {
  if (tolerance === undefined || tolerance.isRaised) return false;
  tolerance.isRaised = currentLimitBytes() > tolerance.limitBytes;
  // The debugger has paused at the limit, and would keep every variable that was then on the stack.
  if (tolerance.isRaised) tolerance.session.post('Runtime.releaseObjectGroup', { objectGroup: 'backtrace' });
  return tolerance.isRaised;
}

/** Takes back a raised limit, although V8 keeps at least a quarter more than the objects now take. */
export function endOverrun(): void {
  if (tolerance?.isRaised !== true) return;
  tolerance.session.disconnect();
  tolerance = undefined;
}

/** At an overrun the debugger also pauses, which Node.js ignores unless a session from outside this thread is attached. */
function enableDebugger(): Session {
  const session = new (process.getBuiltinModule('node:inspector').Session)();
  session.connect();
  // By default it would keep the source of every schema that was ever compiled.
  session.post('Debugger.enable', { maxScriptsCacheSize: 0 });
  return session;
}

function currentLimitBytes(): number {
  return getHeapStatistics().heap_size_limit;
}
