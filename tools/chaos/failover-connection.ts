import { setTimeout as pause } from 'node:timers/promises';
import type { Rng } from '../../sim/core/rng.ts';
import { type LineRequest, NodeConnection, type RequestOutcome } from './node-connection.ts';

const MAX_FAILOVER_PAUSE_MS = 30;

/** The connection of a client to the cluster. It uses one node until a request fails there, and then another node. */
export class FailoverConnection {
  readonly #addresses: () => readonly string[];
  readonly #rng: Rng;
  #connection: NodeConnection | undefined;

  constructor(addresses: () => readonly string[], rng: Rng) {
    this.#addresses = addresses;
    this.#rng = rng;
  }

  /** Sends a request once, without retries. */
  async request(request: LineRequest): Promise<RequestOutcome> {
    this.#connection ??= new NodeConnection(this.#rng.pick(this.#addresses()));
    const connection = this.#connection;
    const reply = await connection.request(request);
    const shouldSwitch = shouldChangeNode(reply) || this.#rng.chance(0.01);
    if (shouldSwitch && this.#connection === connection) this.#connection = undefined;
    if (this.#connection !== connection && !connection.isBusy) connection.close();
    if (shouldSwitch) await pause(this.#rng.below(MAX_FAILOVER_PAUSE_MS));
    return reply;
  }

  close(): void {
    this.#connection?.close();
  }
}

/** Whether to fail over: the request got no reply, or failed for a reason other than its condition. */
function shouldChangeNode(reply: RequestOutcome): boolean {
  return typeof reply === 'string' || (!reply.ok && reply.error?.code !== 'CONFLICT');
}

export interface WorkloadClient {
  stop(): Promise<void>;
}

/** Runs `depth` concurrent loops that repeat `step` until `stop` is called. A long step can check `isStopping`. */
export function runInLoop(
  step: (isStopping: () => boolean) => Promise<void>,
  connection?: FailoverConnection,
  depth = 1,
): WorkloadClient {
  let isStopped = false;
  const run = async () => {
    while (!isStopped) await step(() => isStopped);
  };
  const runs = Promise.all(Array.from({ length: depth }, run)).then(() => connection?.close());
  return {
    stop: () => {
      isStopped = true;
      return runs;
    },
  };
}
