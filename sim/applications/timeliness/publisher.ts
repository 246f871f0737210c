import type { Client, Lease } from '../../../client/client.ts';
import { Changes } from '../../checks/timeliness.ts';
import type { Run } from '../run.ts';

export const PREFIX = '/timely/top/';
/** A layer of the settings that never changes, so that its watch depends on progress notifications. */
export const IDLE_PREFIX = '/timely/base/';
export const KEY = `${PREFIX}change`;
export const SERVICE = 'timely';
/** Outlasts the phase, so that no renewal makes a client notice a broken node. */
export const LONG_TTL_SECONDS = 120;

/** More than the messages that a leader sends to a follower without an acknowledgement. */
const BACKLOG_WRITES = 135;

/** The value of `KEY`, and the address of the service's instance. */
const textOf = (change: number): string => `change-${change};`;

/** The last change that a text contains, or 0. */
export function changeIn(text: string | null | undefined): number {
  return Number([...(text ?? '').matchAll(/change-(\d+);/g)].at(-1)?.[1] ?? 0);
}

/** Writes so often that the leader stops sending to a node that stores nothing. */
export async function createBacklog(write: () => Promise<unknown>): Promise<void> {
  for (let count = 0; count < BACKLOG_WRITES; count += 1) await write();
}

/** Makes the changes that the followers wait for. Its client uses only healthy nodes. */
export class Publisher {
  readonly changes: Changes;
  readonly #run: Run;
  readonly #client: Client;
  /** Each ends a lock or a leadership that somebody waits for. */
  readonly #handovers: (() => Promise<void>)[] = [];
  #lease: Lease | undefined;
  #change = 0;

  constructor(run: Run, client: Client) {
    this.#run = run;
    this.#client = client;
    this.changes = new Changes(() => run.now);
  }

  /** Changes the key and the service in one revision. */
  async publish(): Promise<void> {
    this.#lease ??= await this.#client.lease(LONG_TTL_SECONDS);
    this.#change += 1;
    const value = textOf(this.#change);
    const instance = { key: `/services/${SERVICE}/instance`, value: JSON.stringify({ address: value }) };
    await this.#client.txn({
      then: [
        { op: 'set', key: KEY, value },
        { op: 'set', ...instance, lease: this.#lease.id },
      ],
    });
    this.changes.recordCommit(this.#change);
    this.#run.trace(`${value} is committed`);
  }

  /** Writes a key that nobody follows, one entry at a time. */
  createBacklog(): Promise<void> {
    return createBacklog(() => this.#client.set('/probe', ''));
  }

  /** Takes a lock or a leadership until `handOver`, which is the only change of the result. */
  async hold(kind: 'lock' | 'election', name: string): Promise<Changes> {
    const [client, options] = [this.#client, { ttl: LONG_TTL_SECONDS }];
    const held = await (kind === 'lock' ? client.lock(name, options) : client.elect(name, '', options));
    const changes = new Changes(() => this.#run.now);
    this.#handovers.push(async () => {
      await ('release' in held ? held.release() : held.resign());
      changes.recordCommit(1);
    });
    return changes;
  }

  async handOver(): Promise<void> {
    await Promise.all(this.#handovers.splice(0).map(handOver => handOver()));
  }
}
