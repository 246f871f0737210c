import type { LogView, NodeView } from '../../../server/replica/view.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import type { Configuration } from '../../../src/raft/configuration.ts';
import type { Request } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';

/** Receives the outcome of a request, or undefined if the node stopped before replying. */
export type ReplyCallback = (outcome: Outcome | undefined) => void;

export interface AnyMessage {
  readonly type: string;
}

/** What nodes need from the simulated world around them. */
export interface NodeEnvironment {
  /** Simulated milliseconds since the start. */
  readonly now: number;
  /** Uniform in [0, 1). */
  random(): number;
  /** Sends a message. Returns false if the sender is not connected to the receiver. */
  send(from: string, to: string, message: AnyMessage): boolean;
  onNodeChanged(id: string): void;
  /** Runs a callback after a delay, unless the node has stopped by then. */
  after(id: string, delayMs: number, run: () => void): void;
  /** The clock of the node's current process. */
  clockOf(id: string): Clock;
  onWatchEvent(id: string, line: string): void;
}

/** What a membership change needs to know about a leader. */
export interface LeaderState {
  readonly id: string;
  readonly term: number;
  readonly configuration: Configuration;
  /** Whether it has committed an entry of its term, and has no other change in progress. */
  readonly isReadyForChange: boolean;
}

/** The simulated nodes of one stage. The world provides time, network and processes. */
export interface Nodes {
  start(id: string): void;
  /** The node loses everything that is not durable. */
  crash(id: string): void;
  isRunning(id: string): boolean;
  receive(from: string, to: string, message: AnyMessage): void;
  linkUp(id: string, peer: string): void;
  linkDown(id: string, peer: string): void;
  viewOf(id: string): NodeView;
  /** From stage 4: the log that a node had on disk when it last stopped. */
  storedLogOf?(id: string): LogView | undefined;
  sendRequest(id: string, request: Request, reply: ReplyCallback): void;
  /** Answers a request about the node itself, such as `status`. */
  handleNodeRequest(id: string, request: Request): Outcome;
  /** From stage 8: creates a node that belongs to no cluster. */
  create?(id: string): void;
  /** From stage 8: the leader of the latest term among the nodes that are up. */
  findLeader?(): LeaderState | undefined;
}

export function addressOf(id: string): string {
  return `${id}:7001`;
}
