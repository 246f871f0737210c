export const NOT_WRITTEN = 'is not written yet';

/** Stands in for a method's body in a learner's chapter. It fits any return type. */
export function notWritten<Result>(method: string): Result {
  throw new Error(`${method} ${NOT_WRITTEN}`);
}
