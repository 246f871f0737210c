import { decodeRecord } from '../../src/disk/record.ts';
import type { TraceEvent } from './disk-orders.ts';
import type { Verdicts } from './verdicts.ts';

/** Identifies a change: the id of its request, which is also the value that it writes. */
export type Mark = string;

/** The times at which changes became durable at a node, and at which the node acknowledged them. */
export interface Times {
  readonly durable: ReadonlyMap<Mark, number>;
  readonly acknowledged: ReadonlyMap<Mark, number>;
}

/** The number of a write to a file. A record is durable when a sync covers this write. */
interface Written {
  readonly path: string;
  readonly number: number;
}

/**
 * Checks the writes, syncs and messages of one node, in their order. When a node acknowledges an entry or grants a vote, a
 * sync must have covered that record: it began after the write, and has ended.
 */
export class Audit {
  readonly #node: string;
  readonly #verdicts: Verdicts;
  readonly #writes = new Map<string, number>();
  readonly #durable = new Map<string, number>();
  readonly #syncs = new Map<number, Written>();
  readonly #entries = new Map<number, Written>();
  readonly #marks = new Map<Mark, Written>();
  readonly #ballots: (Written & { readonly term: number; readonly vote: string | null })[] = [];
  readonly #durableAt = new Map<Mark, number>();
  readonly #acknowledgedAt = new Map<Mark, number>();

  constructor(node: string, verdicts: Verdicts) {
    this.#node = node;
    this.#verdicts = verdicts;
  }

  get times(): Times {
    return { durable: this.#durableAt, acknowledged: this.#acknowledgedAt };
  }

  take(event: TraceEvent): void {
    switch (event.kind) {
      case 'write':
        this.#wrote(event.path, event.text);
        break;
      case 'sync':
        this.#syncs.set(event.call, { path: event.path, number: this.#writes.get(event.path) ?? 0 });
        break;
      case 'synced':
        this.#synced(event.call, event.at);
        break;
      case 'send':
        for (const line of event.text.split('\n')) this.#sent(line, event.at);
    }
  }

  #wrote(path: string, text: string): void {
    const number = (this.#writes.get(path) ?? 0) + 1;
    this.#writes.set(path, number);
    const written = { path, number };
    for (const line of text.split('\n')) {
      const content = decodeRecord(line) as Record<string, unknown> | unknown[] | null | undefined;
      if (Array.isArray(content)) {
        const [index, , command] = content;
        this.#entries.set(Number(index), written);
        const { value } = (command ?? {}) as { value?: unknown };
        if (typeof value === 'string') this.#marks.set(value, written);
      } else if (content != null && 'term' in content && 'vote' in content) {
        const { term, vote } = content as { term: number; vote: string | null };
        this.#ballots.push({ ...written, term, vote });
      }
    }
  }

  #synced(call: number, at: number): void {
    const sync = this.#syncs.get(call);
    if (sync === undefined) return;
    const { path, number } = sync;
    this.#durable.set(path, Math.max(this.#durable.get(path) ?? 0, number));
    for (const [mark, written] of this.#marks) {
      if (!this.#durableAt.has(mark) && this.#isDurable(written)) this.#durableAt.set(mark, at);
    }
  }

  #isDurable({ path, number }: Written): boolean {
    return (this.#durable.get(path) ?? 0) >= number;
  }

  #sent(line: string, at: number): void {
    if (!line.startsWith('{')) return;
    let message: Record<string, unknown>;
    try {
      message = JSON.parse(line);
    } catch {
      return; // part of a longer line
    }
    const term = Number(message.term);
    if (message.type === 'appended') {
      this.#promised('an append answer leaves after the fsync of its entries', this.#through(message), line);
      this.#promised('an append answer leaves after the fsync of its term', this.#ballotsTo(term), line);
    } else if (message.type === 'vote' && message.granted === true && message.pre === false) {
      const votes = this.#ballots.filter(ballot => ballot.term === term && ballot.vote !== null);
      const words = `${this.#node} granted its vote of term ${term}, and never wrote it`;
      this.#verdicts.check('a vote leaves after its fsync', votes.length > 0, words);
      this.#promised('a vote leaves after its fsync', votes, line);
    } else if (message.ok === true && message.mod !== undefined && typeof message.id === 'string') {
      this.#acknowledgedAt.set(message.id, at);
    }
  }

  #through({ match }: Record<string, unknown>): Written[] {
    return [...this.#entries].filter(([index]) => index <= Number(match)).map(([, written]) => written);
  }

  #ballotsTo(term: number): Written[] {
    return this.#ballots.filter(ballot => ballot.term <= term);
  }

  #promised(name: string, rests: readonly Written[], line: string): void {
    const open = rests.find(written => !this.#isDurable(written));
    this.#verdicts.check(
      name,
      open === undefined,
      `${this.#node} sent ${line} before ${open?.path} was durable`,
    );
  }
}

/**
 * Checks that every acknowledgement left after the change was durable on a majority. The clocks of the nodes may differ by
 * `blur` milliseconds. Returns the number of acknowledgements.
 */
export function checkAcknowledgements(nodes: readonly Times[], verdicts: Verdicts, blur: number): number {
  const majority = Math.floor(nodes.length / 2) + 1;
  let count = 0;
  for (const { acknowledged } of nodes) {
    for (const [mark, at] of acknowledged) {
      count += 1;
      const times = nodes.flatMap(({ durable }) => durable.get(mark) ?? []).sort((a, b) => a - b);
      const durable = times[majority - 1];
      const isSafe = durable !== undefined && durable <= at + blur;
      const words = `${mark} was acknowledged at ${at}; durable at ${times.join(', ') || 'no node'}`;
      verdicts.check('an acknowledgement leaves after the fsync of a majority', isSafe, words);
    }
  }
  return count;
}
