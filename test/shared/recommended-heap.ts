/*
 * Only the recommended heap of 1 GiB has room for extreme bursts (see docs/design/memory.md). Filling one takes long, so
 * these flags of Node.js give its room to a node that is filled as quickly as one with 128 MiB.
 */
import { LIMIT_RATIO } from '../../src/ports/room.ts';

const preload = (script: string) => `--import=data:text/javascript,${encodeURIComponent(script)}`;

/** A real heap of 1 GiB. Ballast, which the node counts as `runtime`, takes all but 83 MiB of the share for its data. */
export const FLAGS_WITH_BALLAST = [
  '--max-old-space-size=1024',
  preload('globalThis.ballast = Array.from({ length: 582 }, () => Array(131_072).fill(0.5));'),
];

/**
 * For metadata or clients that fill a heap up to `LIMIT_RATIO`, above which 1 GiB leaves 51 MiB. The node takes its heap
 * for `heapMib`, because it asks a new thread for the limit, and only that thread sees the second value.
 */
export const flagsWithMargin = (heapMib: number) => [
  `--max-old-space-size=${Math.ceil(LIMIT_RATIO * heapMib) + 51}`,
  preload(`process.getBuiltinModule('node:v8').setFlagsFromString('--max-old-space-size=${heapMib}');`),
];

export const FLAGS_WITH_MARGIN = flagsWithMargin(128);
