/** The disk faults of one node from now on. Each command replaces the previous one. */
export interface DiskFaults {
  /** Milliseconds by which every sync is delayed. */
  readonly delay?: number;
  /** No asynchronous sync completes until the next command. */
  readonly stalled?: boolean;
  /** Every sync fails, as after an I/O error. */
  readonly failing?: boolean;
  /** An asynchronous sync reports success at once, without syncing anything. */
  readonly lying?: boolean;
  /** The disk is full: the next write is cut short, and later ones fail. */
  readonly full?: boolean;
  /** Simulates a power loss with this seed: the process exits, and a random part of the unsynced data is lost. */
  readonly powerCut?: number;
  /** With `powerCut`: everything that was not synced is lost. */
  readonly isAllLost?: boolean;
}

/** The options of `disk-preload.ts`, which it reads from the query of its own URL. */
export interface DiskSetup {
  /** The data directory. Other files are not affected. */
  readonly data: string;
  /** The socket on which `Disks` listens, and the id of this node. */
  readonly control?: string;
  readonly node?: string;
  readonly orders?: DiskFaults;
  /** The process kills itself at this file operation, counted from 1. */
  readonly crashAt?: number;
  readonly moment?: 'before' | 'after';
  /** The crash is also a power loss, with this seed. */
  readonly powerCut?: number;
  /** Files to which the process writes its file operations, and the events for an audit. */
  readonly points?: string;
  readonly trace?: string;
}

/** The Node.js flag that loads `disk-preload.ts` with these options. */
export function diskFlag(setup: DiskSetup): string {
  const module = new URL('./disk-preload.ts', import.meta.url);
  // With the options in its URL, the module would never be found in the compile cache.
  const code = `globalThis.diskSetup = ${JSON.stringify(setup)}; await import(${JSON.stringify(module)});`;
  return `--import=data:text/javascript,${encodeURIComponent(code)}`;
}

/** An event for the audit of durability. */
export type TraceEvent = { readonly at: number } & (
  | { readonly kind: 'write'; readonly path: string; readonly text: string }
  | { readonly kind: 'sync'; readonly path: string; readonly call: number }
  | { readonly kind: 'synced'; readonly call: number }
  | { readonly kind: 'send'; readonly text: string }
);
