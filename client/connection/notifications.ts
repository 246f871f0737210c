/* How the client tells the application something outside a call. */
import { WARNING_NAME } from '../errors.ts';
import { currentPlatform } from './platform.ts';

/** Calls every listener. An exception is rethrown asynchronously, so that the other listeners still run. */
export function notifyListeners<Payload>(
  listeners: Iterable<(event: Payload) => void>,
  event: Payload,
): void {
  for (const listener of listeners) {
    try {
      listener(event);
    } catch (error) {
      // Fake timers may replace `queueMicrotask` and `process.nextTick`, which would swallow the error.
      currentPlatform().clock.soon(() => {
        throw error;
      });
    }
  }
}

export function warn(message: string): void {
  process.emitWarning(message, WARNING_NAME);
}
