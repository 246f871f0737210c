import type { LabNode } from './commands.ts';

/** Keys that are written again and again. */
const KEYS = 4;
/** The timeout of a change in milliseconds, and the most changes under way. */
const TIMEOUT = 5_000;
const MOST_OPEN = 100;

/** Changes keys all the time, each time through another node. Errors are ignored. */
export class Load {
  readonly #nodes: () => readonly LabNode[];
  #rate = 0;
  #timer: NodeJS.Timeout | undefined;
  #written = 0;
  #open = 0;

  constructor(nodes: () => readonly LabNode[]) {
    this.#nodes = nodes;
  }

  /** Changes a second; 0 for none. */
  get rate(): number {
    return this.#rate;
  }

  set rate(rate: number) {
    this.#rate = rate;
    clearInterval(this.#timer);
    if (rate > 0) this.#timer = setInterval(() => this.#write(), 1_000 / rate).unref();
  }

  #write(): void {
    const running = this.#nodes().filter(({ state }) => state === 'running');
    this.#written += 1;
    const node = running[this.#written % running.length];
    if (node === undefined || this.#open >= MOST_OPEN) return;
    const key = `/load/${1 + (this.#written % KEYS)}`;
    const line = JSON.stringify({ op: 'set', key, value: String(this.#written) });
    this.#open += 1;
    const done = () => {
      this.#open -= 1;
    };
    node.ask(line, TIMEOUT).then(done, done);
  }
}
