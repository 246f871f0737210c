/** A write becomes a log entry at the leader. Every node applies that entry once it is committed, and the leader replies. */
import type { Keyspace } from '../../src/kv/keyspace.ts';
import type { Write } from '../../src/kv/operations.ts';
import { isConfiguration } from '../../src/raft/configuration.ts';
import type { LogCore } from '../../src/raft/core.ts';
import type { Entry, Position } from '../../src/raft/log.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { execute } from '../0-kv/server.ts';
import { leadsIn, rejectAsUnknown, requireLeadership } from './leadership.ts';
import type { ReadyLoop } from './ready-loop.ts';

export class Writes {
  readonly #raft: LogCore;
  readonly #loop: ReadyLoop;
  readonly #keys: Keyspace;
  /** The writes that a client of this node waits for, by `nameOf` their entry. */
  readonly #pending = new Map<string, { outcome?: Outcome }>();

  constructor(raft: LogCore, loop: ReadyLoop, keys: Keyspace) {
    this.#raft = raft;
    this.#loop = loop;
    this.#keys = keys;
  }

  /** Appends a write to the log, without the fields that concern only its delivery. Resolves once it is applied. */
  async submit({ timeout, forward, ...command }: Write): Promise<Outcome> {
    const { state } = this.#raft;
    const term = requireLeadership(state);
    const index = this.#raft.propose([{ command, size: Buffer.byteLength(JSON.stringify(command)) }]);
    const name = nameOf({ index, term });
    const pending: { outcome?: Outcome } = {};
    this.#pending.set(name, pending);
    await this.#loop.runUntil(() => pending.outcome !== undefined || !leadsIn(state, term));
    this.#pending.delete(name);
    return pending.outcome ?? rejectAsUnknown(state, term);
  }

  /** Conditions are checked here and not on arrival, so all nodes check them at the same index, with the same result. */
  apply(entry: Entry): void {
    // Raft has entries of its own: a new leader's no-op (stage 6), and configurations (stage 8).
    if (entry.command === null || isConfiguration(entry.command)) return;
    const outcome = execute(this.#keys, entry.command as Write);
    const pending = this.#pending.get(nameOf(entry));
    if (pending !== undefined) pending.outcome = outcome;
  }
}

/** The index alone is not enough. From stage 6 on, another leader may commit a different write at the same index. */
function nameOf({ index, term }: Position): string {
  return `${term}/${index}`;
}
