import type { Request } from '../../src/wire/ops.ts';
import { AVAILABILITY, GapMeter } from '../checks/availability.ts';
import { timeLimitMs } from '../checks/time-limit.ts';
import { Violation } from '../checks/violation.ts';
import { MS } from './event-loop.ts';
import type { SimNode } from './sim-node.ts';
import type { World } from './world.ts';

const PROBE_INTERVAL_MS = 250;
const PROBE_KEY = '/probe';
const REQUESTS: readonly Request[] = [
  { op: 'set', key: PROBE_KEY, value: '' },
  { op: 'get', key: PROBE_KEY },
];

/** Checks that writes and reads each succeed at one of the given nodes, without too long a gap. */
export class ServiceProbes {
  readonly #world: World;
  readonly #nodes: readonly SimNode[];
  readonly #maxGapMs: number;
  readonly #probes: readonly { readonly request: Request; readonly meter: GapMeter }[];

  constructor(world: World, nodes: readonly SimNode[], promisedGapMs: number) {
    this.#world = world;
    this.#nodes = nodes;
    this.#maxGapMs = timeLimitMs(promisedGapMs);
    this.#probes = REQUESTS.map(request => ({ request, meter: new GapMeter(() => world.timeline.now / MS) }));
  }

  get isSteady(): boolean {
    return this.#probes.every(({ meter }) => meter.isSteady);
  }

  get longestGapMs(): number {
    return Math.max(...this.#probes.map(({ meter }) => meter.longestMs));
  }

  /** Lets this much time pass, and then waits for the end of the current gap, since the limit may be longer. */
  runFor(durationMs: number): void {
    const end = this.#world.timeline.now / MS + durationMs;
    this.runUntil(() => this.#probes.every(({ meter }) => meter.servedAt >= end));
  }

  /** Lets time pass until the condition holds, or something is violated. */
  runUntil(condition: () => boolean): void {
    const [world, timeout] = [this.#world, this.#maxGapMs];
    while (world.violation === undefined && !condition()) {
      for (const { request, meter } of this.#probes)
        for (const node of this.#nodes)
          world.request(node, { ...request, timeout }, ({ ok }) => {
            if (ok) meter.recordSuccess();
          });
      world.run(PROBE_INTERVAL_MS);
      const op = this.#probes.find(({ meter }) => meter.longestMs > timeout)?.request.op;
      if (op !== undefined)
        world.fail(new Violation(AVAILABILITY, `no ${op} for ${timeout} ms, ${world.description}`));
    }
  }
}
