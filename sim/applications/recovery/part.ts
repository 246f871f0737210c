import { type Client, ClientError } from '../../../client/client.ts';
import type { SimHost } from '../../system/host.ts';
import type { Run } from '../run.ts';

/** The process in which the parts of an application run. */
export interface Process {
  readonly run: Run;
  readonly name: string;
  readonly host: SimHost;
  readonly client: Client;
}

/** One long-lived use of the library, such as a view or a registration. */
export interface Part {
  /** What the application sees or gets. Undefined while the part does not work. */
  observe(): unknown;
  /** The error with which the library has told the application that this part has ended. */
  readonly failure?: Error | undefined;
}

export type StartPart = (process: Process) => Part;

/** A call may fail during a fault. Any other exception is a bug. */
export function traceFailure({ run, name }: Process, what: string, error: unknown): void {
  if (error instanceof ClientError)
    run.trace(`${what} of ${name} fails with ${error.code}: ${error.message}`);
  else run.fail(`${what} of ${name}`, error);
}
