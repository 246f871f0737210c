/*
 * zlib and Web Crypto work on Node's thread pool, and are not listed among its active resources. A simulation would take
 * such work for waiting, and on a busy machine would let minutes pass during it.
 */
import { webcrypto } from 'node:crypto';
import type { Transform } from 'node:stream';
import { Gunzip, Gzip } from 'node:zlib';

/** Stops the simulated clock, if there is one, until the work has ended. */
type HoldClock = <T>(work: Promise<T>) => Promise<T>;

/** Call this once in a process. */
export function holdClockDuringThreadPoolWork(holdClock: HoldClock): void {
  for (const { prototype } of [Gzip, Gunzip]) holdWhileTransforming(prototype, holdClock);
  const subtle = Object.getPrototypeOf(webcrypto.subtle);
  for (const name of Object.getOwnPropertyNames(subtle).filter(name => name !== 'constructor')) {
    const method = subtle[name];
    subtle[name] = function (...args: unknown[]) {
      return holdClock(method.apply(this, args));
    };
  }
}

/** A stream works on a chunk until it is done, except while its full buffer waits for the reader. */
function holdWhileTransforming(prototype: Transform, holdClock: HoldClock): void {
  const { _transform: transform, _read: read, push } = prototype;
  const transforming = new WeakSet<Transform>();
  const holdUntilIdle = (stream: Transform): void => {
    if (stream.listenerCount('idle') > 0) return; // it holds the clock already
    const work = new Promise<void>(resolve => {
      const onIdle = (): void => {
        stream.off('idle', onIdle).off('close', onIdle);
        resolve();
      };
      stream.on('idle', onIdle).on('close', onIdle);
    });
    void holdClock(work);
  };
  prototype._transform = function (chunk, encoding, done) {
    transforming.add(this);
    holdUntilIdle(this);
    transform.call(this, chunk, encoding, error => {
      transforming.delete(this);
      this.emit('idle');
      done(error);
    });
  };
  prototype.push = function (chunk, encoding) {
    const hasRoom = push.call(this, chunk, encoding);
    if (!hasRoom) this.emit('idle');
    return hasRoom;
  };
  prototype._read = function (size) {
    if (transforming.has(this)) holdUntilIdle(this);
    read.call(this, size);
  };
}
