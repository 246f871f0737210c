import type { NodeView } from '../../src/replica/view.ts';
import type { Request } from '../../src/wire/ops.ts';
import type { Outcome } from '../../src/wire/reply.ts';

/** Receives the outcome of a request; undefined if the node stopped before it answered. */
export type ReplyCallback = (outcome: Outcome | undefined) => void;

/** Any message between nodes. */
export interface AnyMessage {
  readonly type: string;
}

/** What nodes need from the simulated world around them. */
export interface NodeEnvironment {
  /** Milliseconds since the beginning. */
  readonly now: number;
  /** Evenly distributed in [0, 1). */
  random(): number;
  /** Sends a message. Returns false if the node is not connected, so the message cannot arrive. */
  send(from: string, to: string, message: AnyMessage): boolean;
  /** Called when a node has changed. */
  onNodeChanged(id: string): void;
  /** Runs a callback after a delay, unless the node has ended by then. */
  after(id: string, delayMs: number, run: () => void): void;
  /** Called when a watch of a node has something to tell. */
  onWatchEvent(id: string, line: string): void;
  /** Called when a node is no longer a member. */
  onNodeRemoved(id: string): void;
}

/** The simulated nodes of one stage. The world provides time, network and processes. */
export interface Nodes {
  readonly ids: readonly string[];
  start(id: string): void;
  /** Ends a node. It loses everything that is not on its disk. */
  crash(id: string): void;
  isRunning(id: string): boolean;
  receive(from: string, to: string, message: AnyMessage): void;
  linkUp(id: string, peer: string): void;
  linkDown(id: string, peer: string): void;
  viewOf(id: string): NodeView;
  sendRequest(id: string, request: Request, reply: ReplyCallback): void;
  /** Answers a request about the node itself, such as `status`. */
  handleNodeRequest(id: string, request: Request): Outcome;
  /** From stage 8: adds a node, which becomes a voter. */
  add?(id: string): void;
  /** From stage 8: removes a node from the cluster. `left` is called when this is done. */
  remove?(id: string): void;
}
