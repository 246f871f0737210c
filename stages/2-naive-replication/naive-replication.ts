import { apply } from '../../src/state/commands.ts';
import { checkConditions } from '../../src/state/conditions.ts';
import type { Store } from '../../src/state/store.ts';
import { failure } from '../../src/wire/errors.ts';
import type { KeyWrite } from '../../src/wire/ops.ts';
import { renderOutcome } from '../../src/wire/rejection-messages.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';

/** A change from the leader, and the answer of a follower that has written it. */
export type NaiveMessage =
  | { readonly type: 'replicate'; readonly number: number; readonly command: KeyWrite }
  | { readonly type: 'replicated'; readonly number: number };

export interface NaiveOptions {
  readonly store: Store;
  /** At the leader: the other nodes. At a follower: empty. */
  readonly followers: readonly string[];
  /** Returns false if the node is not connected, so the message cannot arrive. */
  readonly send: (to: string, message: NaiveMessage) => boolean;
}

/** A pending change: the followers that have written it, and those that cannot be reached. */
interface Proposal {
  readonly command: KeyWrite;
  readonly answer: (outcome: Outcome) => void;
  readonly written: Set<string>;
  readonly missing: Set<string>;
}

/**
 * Naive replication, as most people would first try it. The leader sends each change to all followers. When a majority of the
 * nodes has the change, counting the leader, the leader writes it to its own store and answers. This is unsafe. Later chapters
 * solve each of these problems:
 *
 * - When a change fails, the followers that have already written it keep it.
 * - A follower that was unreachable or down never gets the changes that it missed.
 * - Changes have no order. Once two nodes differ, they never become equal again. And a condition that the leader has checked
 *   may no longer hold when the answers arrive.
 */
export class NaiveReplication {
  readonly #store: Store;
  readonly #followers: readonly string[];
  readonly #send: NaiveOptions['send'];
  readonly #proposals = new Map<number, Proposal>();
  #lastProposalId = 0;

  constructor({ store, followers, send }: NaiveOptions) {
    this.#store = store;
    this.#followers = followers;
    this.#send = send;
  }

  /** At the leader: sends a change to the followers. Returns its number for `onTimeout`; undefined if it is already answered. */
  propose(command: KeyWrite, reply: (outcome: Outcome) => void): number | undefined {
    const conflictRejection = checkConditions(this.#store, command.if, command.key);
    if (conflictRejection) {
      reply(renderOutcome(conflictRejection));
      return undefined;
    }
    const { if: checkedConditions, ...unconditional } = command;
    this.#lastProposalId += 1;
    const number = this.#lastProposalId;
    const proposal = {
      command: unconditional,
      answer: reply,
      written: new Set<string>(),
      missing: new Set<string>(),
    };
    this.#proposals.set(number, proposal);
    for (const follower of this.#followers) {
      if (!this.#send(follower, { type: 'replicate', number, command: unconditional })) {
        proposal.missing.add(follower);
      }
    }
    this.#resolveIfDecided(number, proposal);
    return this.#proposals.has(number) ? number : undefined;
  }

  step(from: string, message: NaiveMessage): void {
    switch (message.type) {
      case 'replicate':
        apply(this.#store, message.command);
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

  /** Called when the connection to a follower is lost: it will not answer. */
  onFollowerDown(follower: string): void {
    for (const [number, proposal] of this.#proposals) {
      if (proposal.written.has(follower)) continue;
      proposal.missing.add(follower);
      this.#resolveIfDecided(number, proposal);
    }
  }

  /** Called when a change has waited too long: it fails. */
  onTimeout(number: number): void {
    const proposal = this.#proposals.get(number);
    if (proposal === undefined) return;
    const unresponsive = this.#followers.filter(id => !proposal.written.has(id));
    this.#failProposal(number, proposal, unresponsive);
  }

  #resolveIfDecided(number: number, proposal: Proposal): void {
    const clusterSize = this.#followers.length + 1;
    const majority = Math.floor(clusterSize / 2) + 1;
    if (proposal.written.size + 1 >= majority) {
      this.#proposals.delete(number);
      proposal.answer(apply(this.#store, proposal.command));
    } else if (clusterSize - proposal.missing.size < majority) {
      this.#failProposal(number, proposal, [...proposal.missing]);
    }
  }

  #failProposal(number: number, { answer: reply }: Proposal, unresponsive: readonly string[]): void {
    this.#proposals.delete(number);
    const hint = 'restart or reconnect them. A node that has written the change keeps it';
    const message = `no majority has the change: ${unresponsive.join(', ')} did not answer; ${hint}`;
    reply(failed(failure('NO_QUORUM', message, { definite: false })));
  }
}
