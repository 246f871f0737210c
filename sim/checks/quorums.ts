import type { Configuration } from '../../src/raft/configuration.ts';
import type { Message, Ready } from '../../src/raft/messages.ts';
import type { Raft } from '../../stages/8-membership/raft.ts';
import { isQuorum } from './invariants.ts';
import type { Ledger } from './ledger.ts';
import { violated } from './violation.ts';

export interface QuorumCheckOptions {
  readonly ledger: Ledger;
  readonly electionTicks: number;
  readonly guard: (checks: () => void) => void;
}

/** Has the input and output of a core checked from now on. */
export function checkQuorums(raft: Raft, options: QuorumCheckOptions): void {
  const checker = new QuorumChecker(raft, options);
  const { heartbeats } = raft;
  const [step, tick, ready] = [raft.step.bind(raft), raft.tick.bind(raft), raft.ready.bind(raft)];
  const requestReadIndex = heartbeats.requestReadIndex.bind(heartbeats);
  raft.step = (from, message) => {
    checker.beforeMessage(from, message);
    step(from, message);
  };
  raft.tick = () => {
    const wasLeader = checker.beforeTick();
    tick();
    if (wasLeader) options.guard(() => checker.checkContact());
  };
  raft.ready = () => {
    const output = ready();
    options.guard(() => checker.checkReads(output));
    return output;
  };
  heartbeats.requestReadIndex = number => {
    checker.beforeReadRequest(number);
    requestReadIndex(number);
  };
}

/**
 * Recounts the majorities that leave no trace in a log, from the messages that a core has received: CheckQuorum (thesis
 * §6.2) and ReadIndex (thesis §6.4). A wrong count would otherwise show only if a second leader happened to exploit it.
 */
class QuorumChecker {
  readonly #raft: Raft;
  readonly #options: QuorumCheckOptions;
  #ticks = 0;
  /** For each of this node's requests for a read index, the last entry that was committed anywhere before it. */
  readonly #minReadIndexes = new Map<number, number>();

  // The remaining fields are about the last term in which this node led.

  #term = 0;
  #configuration: Configuration;
  /** The tick after which each member was last heard from. An election, or its addition, counts too. */
  readonly #heardAt = new Map<string, number>();
  /** The last tick at which a majority had been heard from within an election timeout. */
  #contactAt = 0;
  readonly #acknowledgedRounds = new Map<string, number>();
  /** The last heartbeat round that had started when each request for a read index arrived. */
  readonly #roundsBeforeReads = new Map<number, number>();
  #configurationAtLastReady: Configuration;

  constructor(raft: Raft, options: QuorumCheckOptions) {
    this.#raft = raft;
    this.#options = options;
    this.#configuration = raft.state.configuration;
    this.#configurationAtLastReady = raft.state.configuration;
  }

  /** Takes note of an election and of new members. Returns whether the node leads. */
  #followLeadership(): boolean {
    const { role, term, configuration } = this.#raft.state;
    if (role !== 'leader') return false;
    const isElected = term !== this.#term;
    if (isElected) {
      this.#term = term;
      this.#contactAt = this.#ticks;
      this.#acknowledgedRounds.clear();
      this.#roundsBeforeReads.clear();
    } else if (configuration === this.#configuration) return true;
    for (const id of Object.keys(configuration.nodes))
      if (isElected || !Object.hasOwn(this.#configuration.nodes, id)) this.#heardAt.set(id, this.#ticks);
    this.#configuration = configuration;
    return true;
  }

  beforeMessage(from: string, message: Message): void {
    if (!this.#followLeadership() || message.term !== this.#term) return;
    this.#heardAt.set(from, this.#ticks);
    if (message.type === 'read-index') this.#noteRead(message.number);
    else if (message.type === 'heartbeat-answer')
      this.#acknowledgedRounds.set(from, Math.max(message.round, this.#acknowledgedRounds.get(from) ?? 0));
  }

  beforeReadRequest(number: number): void {
    this.#minReadIndexes.set(number, this.#options.ledger.lastIndex);
    if (this.#followLeadership()) this.#noteRead(number);
  }

  /** The numbers of different processes are far apart. The network may duplicate a request. */
  #noteRead(number: number): void {
    if (!this.#roundsBeforeReads.has(number))
      this.#roundsBeforeReads.set(number, this.#raft.heartbeats.round);
  }

  /** Returns whether the node leads. */
  beforeTick(): boolean {
    const isLeader = this.#followLeadership();
    this.#ticks += 1;
    return isLeader;
  }

  /** After a tick of a leader. */
  checkContact(): void {
    const { id, role, configuration } = this.#raft.state;
    const since = this.#ticks - this.#options.electionTicks;
    const heard = [id];
    for (const [peer, tick] of this.#heardAt) if (tick >= since) heard.push(peer);
    const hasContact = isQuorum(heard, configuration);
    if (hasContact) this.#contactAt = this.#ticks;
    const isLeader = role === 'leader';
    if (isLeader ? this.#contactAt > since : !hasContact) return;
    violated(
      'a leader steps down exactly if it has lost its majority',
      `${id} ${isLeader ? 'still leads' : 'has stepped down'}, in contact with ${heard.join(', ')} of ${JSON.stringify(configuration)}`,
    );
  }

  checkReads({ reads, messages }: Ready): void {
    const { id, configuration } = this.#raft.state;
    for (const { number, index } of reads) {
      const minIndex = this.#minReadIndexes.get(number) ?? 0;
      if (index < minIndex)
        violated('a read index covers every earlier commit', `${id} got ${index} after entry ${minIndex}`);
      this.#checkConfirmed(number, id);
    }
    for (const { to, message } of messages)
      if (message.type === 'read-index-answer') this.#checkConfirmed(message.number, to);
    this.#followLeadership();
    this.#configurationAtLastReady = configuration;
  }

  /** The request itself shows that its sender was still in the leader's term. */
  #checkConfirmed(number: number, sender: string): void {
    const { id, configuration } = this.#raft.state;
    const roundBefore = this.#roundsBeforeReads.get(number);
    if (roundBefore === undefined) return; // another node was the leader
    const witnesses = [id, sender];
    for (const [peer, round] of this.#acknowledgedRounds) if (round > roundBefore) witnesses.push(peer);
    if (isQuorum(witnesses, configuration) || isQuorum(witnesses, this.#configurationAtLastReady)) return;
    violated(
      'a majority confirms each read index',
      `${id} granted a read of ${sender} with ${witnesses.join(', ')} of ${JSON.stringify(configuration)}`,
    );
  }
}
