import { fileURLToPath } from 'node:url';

const ABORT_ON_OVERRUN = fileURLToPath(new URL('abort-on-overrun.cjs', import.meta.url));

/** The flags of Node.js for a node that aborts if it exceeds this heap even for a moment. The first one sets the size. */
export function strictHeapFlags(mebibytes: number): string[] {
  return [`--max-old-space-size=${mebibytes}`, `--require=${ABORT_ON_OVERRUN}`];
}
