import type { LabNode } from './commands.ts';

const KEY_COUNT = 4;
const WRITE_TIMEOUT_MS = 5_000;
const MAX_IN_FLIGHT = 100;

/** Writes keys continuously, round-robin across the running nodes. Errors are ignored. */
export class LoadGenerator {
  readonly #nodes: () => readonly LabNode[];
  #rate = 0;
  #timer: NodeJS.Timeout | undefined;
  #writeCount = 0;
  #inFlight = 0;

  constructor(nodes: () => readonly LabNode[]) {
    this.#nodes = nodes;
  }

  /** Writes per second; 0 for none. */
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
    this.#writeCount += 1;
    const node = running[this.#writeCount % running.length];
    if (node === undefined || this.#inFlight >= MAX_IN_FLIGHT) return;
    const key = `/load/${1 + (this.#writeCount % KEY_COUNT)}`;
    const line = JSON.stringify({ op: 'set', key, value: String(this.#writeCount) });
    this.#inFlight += 1;
    const done = () => {
      this.#inFlight -= 1;
    };
    this.#send(node, line).then(done, done);
  }

  /** A small server does not forward a write, but names its leader. */
  async #send(node: LabNode, line: string): Promise<void> {
    const { error } = JSON.parse(await node.request(line, WRITE_TIMEOUT_MS));
    if (error?.code !== 'NOT_LEADER') return;
    const leader = this.#nodes().find(({ id }) => id === error.leader?.id);
    await leader?.request(line, WRITE_TIMEOUT_MS);
  }
}
