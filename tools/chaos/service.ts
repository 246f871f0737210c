import { Wire } from './wire.ts';

/** Milliseconds between two probes of a node, and that one probe may take. */
const BETWEEN = 50;
const PROBE_TIMEOUT = 1_000;
/** Milliseconds without service that do not count as a disturbance. */
const MOST_CALM = 500;
/** Milliseconds between two checks whether this process itself was delayed. */
const HEARTBEAT = 20;

/**
 * Measures when the cluster serves its clients. It sends small changes to every node all the time. Every acknowledged
 * change counts as service, also those of other clients.
 */
export class Service {
  readonly #wires = new Map<string, Wire>();
  readonly #addresses: () => readonly string[];
  readonly #timers: NodeJS.Timeout[] = [];
  #last = performance.now();
  #longest = 0;
  #longestSinceReset = 0;
  #resetAt = performance.now();
  /** When service was back after the last fault; undefined during a fault. */
  #calm: number | undefined = performance.now();
  #waiting: (() => void)[] = [];
  #beat = performance.now();
  #stalled = 0;
  #isOpen = true;

  constructor(addresses: () => readonly string[]) {
    this.#addresses = addresses;
    this.#timers.push(
      setInterval(() => this.#probe(), BETWEEN),
      setInterval(() => this.#look(), HEARTBEAT),
    );
  }

  /** The longest time without an acknowledged change, in milliseconds. */
  get longest(): number {
    return Math.max(this.#longest, performance.now() - this.#last);
  }

  get msSinceLastWrite(): number {
    return performance.now() - this.#last;
  }

  /** The longest time without an acknowledged change since the last call, in milliseconds. */
  takeLongest(): number {
    const now = performance.now();
    const longest = Math.max(this.#longestSinceReset, now - Math.max(this.#last, this.#resetAt));
    this.#resetAt = now;
    this.#longestSinceReset = 0;
    return longest;
  }

  /** Milliseconds that this process was delayed since it began, because the machine was busy. */
  get stalled(): number {
    return this.#stalled;
  }

  /** Records that faults begin, or that they are over and service is back. */
  disturb(isDisturbed: boolean): void {
    this.#calm = isDisturbed ? undefined : performance.now();
  }

  /** Whether there was no fault, and no gap in service, since then. */
  isCalmSince(time: number): boolean {
    return this.#calm !== undefined && this.#calm < time;
  }

  /** Records an acknowledged change. */
  served(): void {
    const now = performance.now();
    if (now - this.#last > MOST_CALM && this.#calm !== undefined) this.#calm = now;
    this.#longest = Math.max(this.#longest, now - this.#last);
    this.#longestSinceReset = Math.max(this.#longestSinceReset, now - Math.max(this.#last, this.#resetAt));
    this.#last = now;
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  /** Waits for service, and resolves with the milliseconds that it took; undefined if it took too long. */
  async back(patience: number): Promise<number | undefined> {
    const began = performance.now();
    let timer: NodeJS.Timeout | undefined;
    const isLate = new Promise<'late'>(resolve => {
      timer = setTimeout(() => resolve('late'), patience);
    });
    // The first acknowledgement may belong to an earlier request. The second one proves that there is service now.
    const next = () => new Promise<void>(resolve => this.#waiting.push(resolve));
    const outcome = await Promise.race([next().then(next), isLate]);
    clearTimeout(timer);
    return outcome === 'late' ? undefined : performance.now() - began;
  }

  close(): void {
    this.#isOpen = false;
    for (const timer of this.#timers) clearInterval(timer);
    for (const wire of this.#wires.values()) wire.close();
  }

  #probe(): void {
    for (const address of this.#addresses()) {
      let wire = this.#wires.get(address);
      if (wire === undefined) {
        wire = new Wire(address);
        this.#wires.set(address, wire);
      }
      if (!wire.isBusy) this.#ask(wire, address);
    }
  }

  async #ask(wire: Wire, address: string): Promise<void> {
    const answer = await wire.ask({
      op: 'set',
      key: `/probe/${address}`,
      value: '',
      timeout: PROBE_TIMEOUT,
    });
    if (this.#isOpen && typeof answer !== 'string' && answer.ok) this.served();
  }

  #look(): void {
    const now = performance.now();
    this.#stalled += Math.max(0, now - this.#beat - 2 * HEARTBEAT);
    this.#beat = now;
  }
}
