import { GRPC_STATUS } from '../../../src/wire/grpc-status.ts';

export type StatusName = keyof typeof GRPC_STATUS;

/** The gRPC status with which a call fails. */
export class CallError extends Error {
  readonly code: number;
  readonly trailers: Readonly<Record<string, string>> | undefined;

  constructor(status: StatusName, message: string, trailers?: Readonly<Record<string, string>>) {
    // Thousands of calls can fail in one tick, and a stack trace would take most of the memory of each failure.
    // An assignment would throw under `--frozen-intrinsics`.
    const { stackTraceLimit } = Error;
    Reflect.set(Error, 'stackTraceLimit', 0);
    super(message);
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
    this.code = GRPC_STATUS[status];
    this.trailers = trailers;
  }
}

/** Anything other than a `CallError` is a bug in this node. */
export function callErrorOf(thrown: unknown): CallError {
  if (thrown instanceof CallError) return thrown;
  return new CallError('INTERNAL', `internal error: ${thrown instanceof Error ? thrown.message : thrown}`);
}
