import { checkConditions } from '../../src/kv/conditions.ts';
import type { KeyReader } from '../../src/kv/keyspace.ts';
import type { Write } from '../../src/kv/operations.ts';
import { failure } from '../../src/wire/errors.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import { renderOutcome } from '../../src/wire/rejection-messages.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';

/** What the leader must know of a write. The small servers and the production node each have their own operations. */
interface AnyCommand {
  readonly op: string;
  readonly key?: string;
  readonly if?: readonly Condition[];
}

/** A write from the leader, and a follower's acknowledgement. */
export type NaiveMessage<Command = Write> =
  | { readonly type: 'replicate'; readonly number: number; readonly command: Command }
  | { readonly type: 'replicated'; readonly number: number };

export interface NaiveOptions<Command> {
  readonly store: KeyReader;
  /** Performs a write on that store. */
  readonly apply: (command: Command) => Outcome;
  /** Empty at a follower. */
  readonly followers: readonly string[];
  /** Returns false if the node is not connected. */
  readonly send: (to: string, message: NaiveMessage<Command>) => boolean;
}

/** A pending write, with the followers that have acknowledged it and those that are unreachable. */
interface Proposal<Command> {
  readonly command: Command;
  readonly reply: (outcome: Outcome) => void;
  readonly written: Set<string>;
  readonly unreachable: Set<string>;
}

/**
 * Replication as most people would first try it. The leader sends each write to all followers. Once a majority has
 * it, counting the leader, the leader applies it to its own store and replies. This is unsafe in three ways, which
 * later stages fix:
 *
 * - When a write fails, the followers that have already applied it keep it.
 * - A follower that was unreachable or down never receives the writes that it missed.
 * - Writes are not ordered, so nodes that diverge never converge again. And a condition that the leader has checked
 *   may no longer hold when the acknowledgements arrive.
 */
export class NaiveReplication<Command extends AnyCommand = Write> {
  readonly #store: KeyReader;
  readonly #apply: NaiveOptions<Command>['apply'];
  readonly #followers: readonly string[];
  readonly #send: NaiveOptions<Command>['send'];
  readonly #proposals = new Map<number, Proposal<Command>>();
  #lastProposalId = 0;

  constructor({ store, apply, followers, send }: NaiveOptions<Command>) {
    this.#store = store;
    this.#apply = apply;
    this.#followers = followers;
    this.#send = send;
  }

  /**
   * Leader only: replicates a write. Returns its number for `onTimeout`, or undefined if it has already been decided.
   */
  propose(command: Command, reply: (outcome: Outcome) => void): number | undefined {
    const conflictRejection = checkConditions(this.#store, command.if, command.key);
    if (conflictRejection) {
      reply(renderOutcome(conflictRejection));
      return undefined;
    }
    const { if: checkedConditions, ...unconditional } = command;
    this.#lastProposalId += 1;
    const number = this.#lastProposalId;
    const proposal = {
      command: unconditional as Command,
      reply,
      written: new Set<string>(),
      unreachable: new Set<string>(),
    };
    this.#proposals.set(number, proposal);
    for (const follower of this.#followers) {
      if (!this.#send(follower, { type: 'replicate', number, command: proposal.command })) {
        proposal.unreachable.add(follower);
      }
    }
    this.#resolveIfDecided(number, proposal);
    return this.#proposals.has(number) ? number : undefined;
  }

  step(from: string, message: NaiveMessage<Command>): void {
    switch (message.type) {
      case 'replicate':
        this.#apply(message.command);
        this.#send(from, { type: 'replicated', number: message.number });
        return;
      case 'replicated': {
        const proposal = this.#proposals.get(message.number);
        if (proposal === undefined) return;
        proposal.written.add(from);
        this.#resolveIfDecided(message.number, proposal);
      }
    }
  }

  /** Called when the connection to a follower is lost, so that no acknowledgement will come. */
  onFollowerDown(follower: string): void {
    for (const [number, proposal] of this.#proposals) {
      if (proposal.written.has(follower)) continue;
      proposal.unreachable.add(follower);
      this.#resolveIfDecided(number, proposal);
    }
  }

  /** Fails a write that has not reached a majority in time. */
  onTimeout(number: number): void {
    const proposal = this.#proposals.get(number);
    if (proposal === undefined) return;
    const unresponsive = this.#followers.filter(id => !proposal.written.has(id));
    this.#failProposal(number, proposal, unresponsive);
  }

  #resolveIfDecided(number: number, proposal: Proposal<Command>): void {
    const clusterSize = this.#followers.length + 1;
    const majority = Math.floor(clusterSize / 2) + 1;
    if (proposal.written.size + 1 >= majority) {
      this.#proposals.delete(number);
      proposal.reply(this.#apply(proposal.command));
    } else if (clusterSize - proposal.unreachable.size < majority) {
      this.#failProposal(number, proposal, [...proposal.unreachable]);
    }
  }

  #failProposal(number: number, { reply }: Proposal<Command>, unresponsive: readonly string[]): void {
    this.#proposals.delete(number);
    const hint = 'restart or reconnect them. Nodes that have applied the write keep it';
    const message = `the write did not reach a majority: ${unresponsive.join(', ')} did not respond; ${hint}`;
    reply(failed(failure('NO_QUORUM', message, { definite: false })));
  }
}
