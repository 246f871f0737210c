import { decodeRecord } from '../../server/disk/record.ts';
import { parseJson } from '../../src/wire/json.ts';
import type { TraceEvent } from './disk-faults.ts';
import type { Verdicts } from './verdicts.ts';

/** Identifies a write: the id of its request, which is also the value that it writes. */
export type WriteId = string;

/** The times at which writes became durable at a node, and at which the node acknowledged them. */
export interface AuditTimes {
  readonly durable: ReadonlyMap<WriteId, number>;
  readonly acknowledged: ReadonlyMap<WriteId, number>;
}

/** A file write, identified by its sequence number. A record is durable once a sync covers its write. */
interface FileWrite {
  readonly path: string;
  readonly number: number;
}

/**
 * Audits the order of one node's writes, syncs and messages. Before the node acknowledges an entry or grants a vote, a sync
 * that started after the record's write must have completed.
 */
export class Audit {
  readonly #node: string;
  readonly #verdicts: Verdicts;
  readonly #writeCountByPath = new Map<string, number>();
  readonly #syncedWriteCountByPath = new Map<string, number>();
  readonly #syncsByCall = new Map<number, FileWrite>();
  readonly #writesByLogIndex = new Map<number, FileWrite>();
  readonly #writesById = new Map<WriteId, FileWrite>();
  readonly #hardStateWrites: (FileWrite & { readonly term: number; readonly vote: string | null })[] = [];
  readonly #durableAt = new Map<WriteId, number>();
  readonly #acknowledgedAt = new Map<WriteId, number>();

  constructor(node: string, verdicts: Verdicts) {
    this.#node = node;
    this.#verdicts = verdicts;
  }

  get times(): AuditTimes {
    return { durable: this.#durableAt, acknowledged: this.#acknowledgedAt };
  }

  handleEvent(event: TraceEvent): void {
    switch (event.kind) {
      case 'write':
        this.#onWrite(event.path, event.text);
        break;
      case 'sync':
        this.#syncsByCall.set(event.call, {
          path: event.path,
          number: this.#writeCountByPath.get(event.path) ?? 0,
        });
        break;
      case 'synced':
        this.#onSynced(event.call, event.at);
        break;
      case 'send':
        for (const line of event.text.split('\n')) this.#onSend(line, event.at);
    }
  }

  #onWrite(path: string, text: string): void {
    const number = (this.#writeCountByPath.get(path) ?? 0) + 1;
    this.#writeCountByPath.set(path, number);
    const write = { path, number };
    for (const line of text.split('\n')) {
      const content = decodeRecord(line) as Record<string, unknown> | unknown[] | null | undefined;
      if (Array.isArray(content)) {
        const [index, , command] = content;
        this.#writesByLogIndex.set(Number(index), write);
        const { value } = (command ?? {}) as { value?: unknown };
        if (typeof value === 'string') this.#writesById.set(value, write);
      } else if (content != null && 'term' in content && 'vote' in content) {
        const { term, vote } = content as { term: number; vote: string | null };
        // A repeated RequestVote appends the same record again. The vote is durable as soon as the first one is.
        const last = this.#hardStateWrites.at(-1);
        if (last?.term !== term || last.vote !== vote) this.#hardStateWrites.push({ ...write, term, vote });
      }
    }
  }

  #onSynced(call: number, timeMs: number): void {
    const sync = this.#syncsByCall.get(call);
    if (sync === undefined) return;
    const { path, number } = sync;
    this.#syncedWriteCountByPath.set(path, Math.max(this.#syncedWriteCountByPath.get(path) ?? 0, number));
    for (const [writeId, write] of this.#writesById) {
      if (!this.#durableAt.has(writeId) && this.#isDurable(write)) this.#durableAt.set(writeId, timeMs);
    }
  }

  #isDurable({ path, number }: FileWrite): boolean {
    return (this.#syncedWriteCountByPath.get(path) ?? 0) >= number;
  }

  #onSend(line: string, timeMs: number): void {
    if (!line.startsWith('{')) return;
    const message = parseJson(line) as Record<string, unknown> | undefined;
    if (message === undefined) return; // part of a longer line
    const term = Number(message.term);
    if (message.type === 'appended') {
      const entries = [...this.#writesByLogIndex].flatMap(([index, write]) =>
        index <= Number(message.match) ? write : [],
      );
      const ballots = this.#hardStateWrites.filter(ballot => ballot.term <= term);
      this.#checkDurableBeforeSend(
        'an append response is sent after the fsync of its entries',
        entries,
        line,
      );
      this.#checkDurableBeforeSend('an append response is sent after the fsync of its term', ballots, line);
    } else if (message.type === 'vote' && message.granted === true && message.pre === false) {
      const votes = this.#hardStateWrites.filter(ballot => ballot.term === term && ballot.vote !== null);
      const detail = `${this.#node} granted its vote of term ${term}, and never wrote it`;
      this.#verdicts.check('a vote is sent after its fsync', votes.length > 0, detail);
      this.#checkDurableBeforeSend('a vote is sent after its fsync', votes, line);
    } else if (message.ok === true && message.mod !== undefined && typeof message.id === 'string') {
      this.#acknowledgedAt.set(message.id, timeMs);
    }
  }

  #checkDurableBeforeSend(name: string, dependencies: readonly FileWrite[], line: string): void {
    const unsynced = dependencies.find(write => !this.#isDurable(write));
    this.#verdicts.check(
      name,
      unsynced === undefined,
      `${this.#node} sent ${line} before ${unsynced?.path} was durable`,
    );
  }
}

/**
 * Checks that every acknowledgement left after the write was durable on a majority. The clocks of the nodes may differ by
 * `clockSkewMs`. Returns the number of acknowledgements.
 */
export function checkAcknowledgements(
  nodes: readonly AuditTimes[],
  verdicts: Verdicts,
  clockSkewMs: number,
): number {
  const majority = Math.floor(nodes.length / 2) + 1;
  let count = 0;
  for (const { acknowledged } of nodes) {
    for (const [writeId, timeMs] of acknowledged) {
      count += 1;
      const times = nodes.flatMap(({ durable }) => durable.get(writeId) ?? []).sort((a, b) => a - b);
      const majorityDurableAt = times[majority - 1];
      const wasDurableFirst = majorityDurableAt !== undefined && majorityDurableAt <= timeMs + clockSkewMs;
      const detail = `${writeId} was acknowledged at ${timeMs}; durable at ${times.join(', ') || 'no node'}`;
      verdicts.check('an acknowledgement is sent after the fsync of a majority', wasDurableFirst, detail);
    }
  }
  return count;
}
