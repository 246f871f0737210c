/*
 * Node.js cuts small buffers out of a shared pool, and one of them keeps its whole pool alive. The ledger counts only
 * the buffer.
 */

const POOL_BYTES = 8_192;

/** Node's pool has 64 KiB, and serves buffers of up to half that size, such as the write buffer of a connection. */
export function shrinkBufferPool(): void {
  Buffer.poolSize = POOL_BYTES;
}

/** For bytes that a connection keeps for as long as its client is silent. */
export function copyOutsidePool(bytes: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  bytes.copy(copy);
  return copy;
}
