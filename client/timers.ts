import timers from 'node:timers';

/**
 * The real timers and clock. An application's tests may fake the global ones, for example with `vi.useFakeTimers()`,
 * but the nodes run in real time, and so must the client.
 */
export const { clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } = timers;
export const { performance, queueMicrotask } = globalThis;
