import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Action, Operation, Result } from '../../sim/checks/register.ts';
import { resultOf as resultOfOutcome } from '../../sim/clients/sim-client.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import type { RequestOutcome } from './node-connection.ts';

/** A write to a key that nothing else writes. */
export interface Insertion {
  readonly key: string;
  readonly value: string;
  readonly outcome: 'done' | 'failed' | 'unknown';
  /** Its revision, if the write was acknowledged. */
  readonly mod: number;
  readonly invoked: number;
  readonly returned: number;
}

/** A revision that a client observed: its write's revision, or the store revision in a linearizable read. */
export interface RevisionObservation {
  readonly kind: 'change' | 'read';
  readonly invoked: number;
  readonly returned: number;
  readonly rev: number;
  readonly source: string;
}

/** Everything that the clients of a run saw. Times are microseconds on the clock of this process. */
export class History {
  readonly operations: Operation[] = [];
  readonly insertions: Insertion[] = [];
  readonly observations: RevisionObservation[] = [];
  readonly #outcomes = new Map<string, number>();

  now(): number {
    return Math.round(performance.now() * 1_000);
  }

  get outcomes(): Readonly<Record<string, number>> {
    return Object.fromEntries([...this.#outcomes].sort(([a], [b]) => a.localeCompare(b)));
  }

  countOutcome(op: string, reply: RequestOutcome): void {
    const name = `${op} ${outcomeOf(reply)}`;
    this.#outcomes.set(name, (this.#outcomes.get(name) ?? 0) + 1);
  }

  observeRevision(
    kind: RevisionObservation['kind'],
    invoked: number,
    reply: RequestOutcome,
    source: string,
  ): void {
    if (typeof reply === 'string' || !reply.ok) return;
    const rev = Number(kind === 'change' ? reply.mod : reply.rev);
    if (Number.isSafeInteger(rev))
      this.observations.push({ kind, invoked, returned: this.now(), rev, source });
  }

  /** Writes the operations and the revisions to files in a directory. */
  save(directory: string): void {
    saveLines(join(directory, 'history.ndjson'), [...this.operations, ...this.insertions]);
    saveLines(join(directory, 'revisions.ndjson'), this.observations);
  }
}

/** Writes each item as a line of JSON. */
export function saveLines(path: string, items: readonly unknown[]): void {
  writeFileSync(path, items.map(item => `${JSON.stringify(item)}\n`).join(''));
}

function outcomeOf(reply: RequestOutcome): string {
  if (typeof reply === 'string') return reply;
  return reply.ok ? 'ok' : (reply.error?.code ?? 'no code');
}

/** Whether the outcome is definite: the request certainly took effect, or certainly did not. */
export function isOutcomeKnown(reply: RequestOutcome): boolean {
  return reply !== 'unknown' && (reply === 'unsent' || reply.ok || reply.error?.definite === true);
}

/** Converts the reply to a single-key operation to a result for the linearizability checker. */
export function resultOf(action: Action, reply: RequestOutcome): Result {
  if (reply === 'unsent') return { kind: 'failed' };
  return resultOfOutcome(action, reply === 'unknown' ? undefined : (reply as Outcome));
}
