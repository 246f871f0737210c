/*
 * Node.js allocates small buffers as slices of a shared pool, and a single live slice keeps the whole pool in memory.
 * The node's memory ledger counts only the slice, so long-lived slices would use memory that no limit covers.
 */

const POOL_BYTES = 8_192;

/**
 * Reduces the memory that one slice can keep alive. By default a pool has 64 KiB, and serves buffers of up to half that
 * size, which includes the write buffer of a connection.
 */
export function shrinkBufferPool(): void {
  Buffer.poolSize = POOL_BYTES;
}

/**
 * Copies bytes into memory of their own. Use it for incomplete input, which a connection keeps until its client sends
 * the rest.
 */
export function copyOutsidePool(bytes: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  bytes.copy(copy);
  return copy;
}
