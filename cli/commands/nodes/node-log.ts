import { addEventsListener, type NodeEvent, printErrorSync } from '../../../server/ports/events.ts';

export const LOG_FORMATS = ['text', 'json'] as const;
export type LogFormat = (typeof LOG_FORMATS)[number];

/**
 * A node's log output. Stdout has the lines that users and scripts wait for: that the node listens, and its membership
 * state. Stderr has all events.
 */
export class NodeLog {
  readonly isJson: boolean;
  readonly #node: string;
  readonly #unsubscribe: () => void;

  constructor(node: string, format: LogFormat) {
    this.#node = node;
    this.isJson = format === 'json';
    this.#unsubscribe = addEventsListener(event => this.write(event));
  }

  /** Logs a state change. Only the JSON format has the `details`. */
  announce(event: string, message: string, details?: object): void {
    console.log(
      this.isJson ? this.#toJsonLine({ ...details, event, level: 'info', message }) : `raftline ${message}`,
    );
  }

  /** Writes synchronously, because the process may be about to exit. */
  write(event: NodeEvent): void {
    const { level, message } = event;
    const text = level === 'info' ? message : `${level}: ${message}`;
    printErrorSync(this.isJson ? this.#toJsonLine(event) : `${new Date().toISOString()} ${text}`);
  }

  #toJsonLine({ event, level, message, ...details }: NodeEvent): string {
    return JSON.stringify({ time: new Date(), level, node: this.#node, event, message, ...details });
  }

  close(): void {
    this.#unsubscribe();
  }
}
