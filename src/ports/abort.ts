/** Each signal has one listener for all its callbacks, since Node.js warns of a leak when there are more than ten. */
const callbacksBySignal = new WeakMap<AbortSignal, Set<() => void>>();

function runCallbacks({ target }: Event): void {
  for (const callback of callbacksBySignal.get(target as AbortSignal) ?? []) callback();
}

/** Calls `callback` on a future abort of the signal. Returns a function that unregisters it. */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  const callbacks = callbacksBySignal.get(signal) ?? new Set();
  if (callbacks.size === 0) {
    callbacksBySignal.set(signal, callbacks);
    signal.addEventListener('abort', runCallbacks);
  }
  callbacks.add(callback);
  return () => {
    if (callbacks.delete(callback) && callbacks.size === 0) signal.removeEventListener('abort', runCallbacks);
  };
}
