import { type Client, ClientError } from '../../../client/client.ts';
import { sleep } from '../../../src/ports/clock.ts';
import { DEFAULT_REQUEST_TIMEOUT_MS } from '../../../src/wire/limits.ts';
import { GapMeter } from '../../checks/availability.ts';
import type { SimHost } from '../../system/host.ts';
import { APPLICATION_LOGIN } from '../access.ts';
import type { Run } from '../run.ts';

const CALL_INTERVAL_MS = 250;
/** The client waits 250 ms past a deadline for the node's own error, and checks deadlines every 20 ms. */
const DEADLINE_MARGIN_MS = 300;

/** An application that keeps writing and reading, and measures for how long it is not served. */
export class Probe {
  readonly name: string;
  readonly client: Client;
  /** The error of the last call that failed. */
  error: ClientError | undefined;
  readonly #run: Run;
  readonly #host: SimHost;
  #meter: GapMeter;

  constructor(run: Run, name: string, addresses: readonly string[]) {
    this.name = name;
    this.#run = run;
    this.#host = run.simulation.createHost(name, { onThrow: error => run.fail(name, error) });
    this.client = this.#host.adopt(() => run.connect(addresses, APPLICATION_LOGIN));
    this.client.on('connected', ({ address }) => run.trace(`${name} uses ${address}`));
    this.#meter = new GapMeter(() => run.now);
    this.#keepCalling().catch(error => run.fail(name, error));
  }

  get longestGapMs(): number {
    return this.#meter.longestMs;
  }

  get isSteady(): boolean {
    return this.#meter.isSteady;
  }

  get description(): string {
    return `${this.name} was not served for ${this.longestGapMs} ms (${this.error?.message ?? 'no error'})`;
  }

  /** Forgets the gaps and errors so far. */
  startMeasuring(): void {
    this.#meter = new GapMeter(() => this.#run.now);
    this.error = undefined;
  }

  kill(): void {
    this.#host.kill();
  }

  /** Ends with the process. */
  async #keepCalling(): Promise<void> {
    const { client, name } = this;
    const timeout = this.#run.rng.pick([DEFAULT_REQUEST_TIMEOUT_MS, 30_000]);
    for (;;) {
      await this.#call(timeout, () => client.set(`/probes/${name}`, 'größer 値', { timeout }));
      await this.#call(timeout, () => client.get(`/probes/${name}`, { timeout }));
    }
  }

  async #call(timeoutMs: number, call: () => Promise<unknown>): Promise<void> {
    const { clock } = this.#host;
    const timer = clock.after(timeoutMs + DEADLINE_MARGIN_MS, () =>
      this.#run.check('no call outlasts its timeout', false, `${this.name}, with ${timeoutMs} ms`),
    );
    try {
      await call();
      this.#meter.recordSuccess();
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      this.error = error;
      this.#run.trace(`${this.name} fails with ${error.code}: ${error.message}`);
    }
    timer.stop();
    await sleep(clock, CALL_INTERVAL_MS);
  }
}
