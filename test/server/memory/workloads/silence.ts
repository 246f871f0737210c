import { LineClient } from '../../../../tools/shared/line-client.ts';
import { TIMEOUT_MS } from './probed-node.ts';

const MIN_SILENCE_MS = 2_000;
/** More turns of the event loops than a new connection needs for its first reply. */
const OVERTAKING_READS = 10;

/**
 * Detects that a node lets calls wait for memory, which it does not announce. Time cannot tell that from a busy machine.
 * So the calls count as waiting only once a series of later reads has overtaken them.
 */
export class Silence {
  readonly #timer: NodeJS.Timeout;
  #eventCount = 0;
  #isClosed = false;

  constructor(address: string, onSilence: () => void, minSilenceMs = MIN_SILENCE_MS) {
    this.#timer = setTimeout(async () => {
      const eventCount = this.#eventCount;
      // A node that turns a client away is short of memory, too.
      await readInSeries(address).catch(() => {});
      if (this.#eventCount === eventCount) onSilence();
    }, minSilenceMs);
  }

  /** Called for each reply. */
  interrupt(): void {
    this.#eventCount += 1;
    // A timer that has fired would start again, even after `clearTimeout`.
    if (!this.#isClosed) this.#timer.refresh();
  }

  close(): void {
    this.#eventCount += 1;
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }
}

async function readInSeries(address: string): Promise<void> {
  const client = await LineClient.connect(address);
  try {
    for (let count = 0; count < OVERTAKING_READS; count += 1)
      await client.request({ op: 'get', key: '/absent', timeout: TIMEOUT_MS }, TIMEOUT_MS);
  } finally {
    await client.close();
  }
}
