import { configurationWithVoters, type DiskOptions, diskWith } from '../../sim/core/model-disk.ts';
import type { LogCore } from '../../src/raft/core.ts';
import type { Message, ReadGrant } from '../../src/raft/messages.ts';
import type { InitialState, State } from '../../src/raft/state.ts';

/** A message whose term defaults to that of its receiver. */
type Incoming<M = Message> = M extends Message ? Omit<M, 'term'> & { readonly term?: number } : never;
type Outgoing<Type> = Extract<Message, { type: Type }>;

/** The initial state of n1, with a log of these terms. */
export function initialState(
  terms: readonly number[] = [],
  { voters = ['n1', 'n2', 'n3'], ...disk }: DiskOptions & { readonly voters?: readonly string[] } = {},
): InitialState {
  return {
    id: 'n1',
    configuration: configurationWithVoters(voters),
    base: { index: 0, term: 0 },
    ...diskWith(terms, disk),
  };
}

/** The terms of the entries in a log. */
export function termsOf({ log }: State): readonly number[] {
  const { base, last } = log;
  return Array.from(
    { length: last.index - base.index },
    (_, offset) => log.termAt(base.index + 1 + offset) ?? 0,
  );
}

/**
 * One Raft core without a cluster. The test plays its peers, message by message. Its disk syncs after each Ready cycle.
 */
export class ScriptedNode<Core extends LogCore> {
  readonly raft: Core;
  readonly state: State;
  /** All reads that the node has confirmed. */
  readonly reads: ReadGrant[] = [];

  constructor(raft: Core) {
    this.raft = raft;
    this.state = raft.state;
  }

  /** Steps the core without running a Ready cycle. */
  receive(from: string, message: Incoming): void {
    this.raft.step(from, { term: this.state.term, ...message });
  }

  /** Runs a Ready cycle, and returns its messages: all of them, or those for one peer. */
  runReady(peer?: string): Message[] {
    const { mark, messages, messagesAfterSync, reads } = this.raft.ready();
    this.reads.push(...reads);
    this.state.lastApplied = this.state.applyingIndex;
    this.raft.onDurable(mark);
    return [...messages, ...messagesAfterSync]
      .filter(({ to }) => to === (peer ?? to))
      .map(({ message }) => message);
  }

  /** Runs a Ready cycle, and returns its messages of one type. */
  sent<Type extends Message['type']>(type: Type, peer?: string): Outgoing<Type>[] {
    return this.runReady(peer).filter((message): message is Outgoing<Type> => message.type === type);
  }

  /** Ticks, with a Ready cycle after each tick. The `responsive` peers are heard from before each tick. */
  tick(count: number, responsive: readonly string[] = []): void {
    for (let done = 0; done < count; done += 1) {
      for (const peer of responsive) this.receive(peer, { type: 'heartbeat-answer', round: 0 });
      this.raft.tick();
      this.runReady();
    }
  }

  /** Appends commands without running a Ready cycle. */
  propose(count = 1, size = 64): void {
    this.raft.propose(Array.from({ length: count }, () => ({ command: 'x', size })));
  }

  /** These peers acknowledge the whole log. */
  acknowledge(...peers: string[]): void {
    for (const peer of peers) this.receive(peer, { type: 'appended', match: this.state.log.last.index });
  }

  /** Lets the election timeout pass, which makes the node a pre-candidate. */
  timeOut(): this {
    for (let ticks = 0; this.state.role === 'follower'; ticks += 1) {
      if (ticks > 1_000) throw new Error(`${this.state.id} starts no election`);
      this.tick(1);
    }
    return this;
  }

  /** Grants the pre-votes, which makes the node a candidate. */
  campaign(): this {
    const term = this.timeOut().state.term + 1;
    if (this.state.role === 'pre-candidate')
      for (const peer of this.state.peers)
        this.receive(peer, { type: 'vote', term, pre: true, granted: true });
    this.runReady();
    return this;
  }

  /** Grants the votes. The new leader's first Ready cycle is left to the test. */
  elect(): this {
    this.campaign();
    for (const peer of this.state.peers) this.receive(peer, { type: 'vote', pre: false, granted: true });
    return this;
  }

  /** Elects the node, and commits its no-op on every peer. */
  lead(): this {
    this.elect().runReady();
    this.acknowledge(...this.state.peers);
    this.runReady();
    return this;
  }

  /** n2 appears as the leader of the next term. */
  depose(): this {
    this.receive('n2', { type: 'heartbeat', term: this.state.term + 1, commit: 0, round: 1 });
    return this;
  }
}
