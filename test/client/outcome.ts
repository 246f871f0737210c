import { setImmediate } from 'node:timers/promises';
import type { ClientError } from '../../client/errors.ts';

/** Lets all promise callbacks run. No simulated time passes. */
export function flush(): Promise<void> {
  return setImmediate();
}

export interface Outcome<T> {
  state: 'pending' | 'resolved' | 'rejected';
  value?: T;
  error?: ClientError;
}

/** Follows a promise, so that a test can also assert that it is still pending. */
export function outcomeOf<T>(promise: Promise<T>): Outcome<T> {
  const outcome: Outcome<T> = { state: 'pending' };
  promise.then(
    value => Object.assign(outcome, { state: 'resolved', value }),
    error => Object.assign(outcome, { state: 'rejected', error }),
  );
  return outcome;
}

/** A value as it travels in a request line, without its undefined fields. */
export function asSent(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value));
}

/** Sets environment variables while `work` runs. Undefined removes one. */
export function withEnvironment<T>(variables: Record<string, string | undefined>, work: () => T): T {
  const assign = (values: Record<string, string | undefined>): void => {
    for (const [name, value] of Object.entries(values)) {
      if (value === undefined) delete process.env[name];
      else process.env[name] = value;
    }
  };
  const previous = Object.fromEntries(Object.keys(variables).map(name => [name, process.env[name]]));
  assign(variables);
  try {
    return work();
  } finally {
    assign(previous);
  }
}
