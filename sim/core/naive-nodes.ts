import { readLocally } from '../../src/state/queries.ts';
import { Store } from '../../src/state/store.ts';
import { keysView, type NodeView } from '../../src/replica/view.ts';
import { answerAboutNode, WITHOUT_LOG } from '../../src/api/lines/status.ts';
import { failure } from '../../src/wire/errors.ts';
import { isKeyChange, isOfKind, type KeyChange, type Request } from '../../src/wire/ops.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';
import { type NaiveMessage, NaiveReplication } from '../../stages/2-naive-replication/naive-replication.ts';
import type { Answer, AnyMessage, Nodes, World } from './nodes.ts';

/** Milliseconds that the leader waits for a majority. */
const PATIENCE = 2_000;

/** A change that is forwarded to the leader, and its outcome. */
type Message =
  | NaiveMessage
  | { readonly type: 'forward'; readonly number: number; readonly request: KeyChange }
  | { readonly type: 'forwarded'; readonly number: number; readonly outcome: Outcome };

interface Node {
  readonly store: Store;
  readonly replication: NaiveReplication;
  /** Changes that wait for an answer of the leader. */
  readonly forwarded: Map<number, Answer>;
}

/** The simulated nodes of stage 2, where the first node always leads. Stage 3 only replaces the transport with gRPC. */
export class NaiveNodes implements Nodes {
  readonly ids: readonly string[];
  readonly #world: World;
  readonly #nodes = new Map<string, Node>();
  #number = 0;

  constructor(ids: readonly string[], world: World) {
    this.ids = ids;
    this.#world = world;
  }

  get #leader(): string {
    return this.ids[0] ?? '';
  }

  #node(id: string): Node {
    const node = this.#nodes.get(id);
    if (node === undefined) throw new Error(`${id} is down`);
    return node;
  }

  start(id: string): void {
    const store = new Store();
    const followers = id === this.#leader ? this.ids.filter(other => other !== id) : [];
    const send = (to: string, message: NaiveMessage) => this.#world.send(id, to, message);
    const replication = new NaiveReplication({ store, followers, send });
    this.#nodes.set(id, { store, replication, forwarded: new Map() });
    this.#world.turned(id);
  }

  crash(id: string): void {
    const node = this.#nodes.get(id);
    this.#nodes.delete(id);
    for (const answer of node?.forwarded.values() ?? []) answer(undefined);
  }

  isRunning(id: string): boolean {
    return this.#nodes.has(id);
  }

  receive(from: string, to: string, message: AnyMessage): void {
    const node = this.#node(to);
    const known = message as Message;
    if (known.type === 'forward') {
      this.ask(to, known.request, outcome => {
        if (outcome !== undefined)
          this.#world.send(to, from, { ...known, type: 'forwarded', outcome } as Message);
      });
    } else if (known.type === 'forwarded') {
      node.forwarded.get(known.number)?.(known.outcome);
      node.forwarded.delete(known.number);
    } else node.replication.step(from, known);
    this.#world.turned(to);
  }

  /** A node never gets the changes that it missed while it was down. */
  linkUp(_id: string, _peer: string): void {}

  linkDown(id: string, peer: string): void {
    const { replication, forwarded } = this.#node(id);
    replication.lose(peer);
    if (peer !== this.#leader) return;
    const words = `${peer} stopped before it answered; the change may or may not have happened`;
    for (const answer of forwarded.values()) answer(failed(failure('LEADER_LOST', words)));
    forwarded.clear();
  }

  viewOf(id: string): NodeView {
    const role = id === this.#leader ? 'leader' : 'follower';
    return { role, term: 0, votedFor: null, leader: this.#leader, ...keysView(this.#node(id).store) };
  }

  about(id: string, request: Request): Outcome {
    const { store } = this.#node(id);
    const isLeader = id === this.#leader;
    const members = this.ids.map(member => ({
      id: member,
      address: `${member}:7001`,
      role: 'voter' as const,
    }));
    const status = {
      rev: store.rev,
      node: id,
      address: `${id}:7001`,
      cluster: null,
      stage: 2,
      role: isLeader ? ('leader' as const) : ('follower' as const),
      leader: { id: this.#leader, address: `${this.#leader}:7001` },
      ...WITHOUT_LOG,
      keys: store.size,
      bytes: store.bytes,
      members,
    };
    return answerAboutNode(request, status, { connections: 1, uptime: 0 });
  }

  ask(id: string, request: Request, answer: Answer): void {
    const { store, replication, forwarded } = this.#node(id);
    if (isOfKind(request, 'read')) answer(readLocally(store, request));
    else if (!isKeyChange(request)) {
      answer(failed(failure('WRONG_STAGE', `${request.op} comes with a later stage`)));
    } else if (id === this.#leader) {
      const { id: _, timeout, forward, ...command } = request;
      const number = replication.propose(command, outcome => {
        answer(outcome);
        this.#world.turned(id);
      });
      if (number !== undefined) this.#world.after(id, PATIENCE, () => replication.giveUp(number));
    } else {
      this.#number += 1;
      const number = this.#number;
      forwarded.set(number, answer);
      if (this.#world.send(id, this.#leader, { type: 'forward', number, request } as Message)) return;
      forwarded.delete(number);
      const words = `${this.#leader} cannot be reached, and no other node can lead at this stage; restart it`;
      answer(failed(failure('NO_LEADER', words)));
    }
  }
}
