import type { Timer } from '../../src/ports/clock.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { isKeyWrite, type KeyWrite, type Request } from '../../src/wire/ops.ts';
import { failed } from '../../src/wire/reply.ts';
import { checkRequest } from '../../src/wire/request.ts';
import { type NaiveMessage, NaiveReplication } from '../../stages/2-naive-replication/naive-replication.ts';
import { LineServer } from '../api/lines/server.ts';
import { handleNodeRequest, type NodeStatus, STATUS_WITHOUT_LOG } from '../api/lines/status.ts';
import { deriveClusterId } from '../disk/data-directory.ts';
import { withoutRaft } from '../net/raft-service.ts';
import type { NodeInspector, NodeOptions, RunningNode } from '../node/options.ts';
import { createDialer, listen } from '../node/transports.ts';
import {
  decodeForwardMessage,
  encodeForwardMessage,
  type ForwardMessage,
} from '../peers/forward-messages.ts';
import { RequestForwarder } from '../peers/forwarding.ts';
import { type Dial, Peers } from '../peers/peers.ts';
import type { Responder, Service } from '../ports/requests.ts';
import type { Codec, TransportListener } from '../ports/transport.ts';
import { notLeader } from '../replica/cluster/leadership.ts';
import { keysView } from '../replica/view.ts';
import { apply } from '../state/commands.ts';
import { NO_HISTORY } from '../state/history.ts';
import { isQuery, readLocally } from '../state/queries.ts';
import { Store } from '../state/store.ts';

type Message = NaiveMessage<KeyWrite> | ForwardMessage;

const MAJORITY_TIMEOUT_MS = 2_000;

const codec: Codec<Message> = {
  encode: message => ({
    header: message.type === 'forward' ? encodeForwardMessage(message) : { ...message },
    lines: [],
  }),
  decode(header) {
    const forwardMessage = decodeForwardMessage(header);
    if (forwardMessage !== undefined) return forwardMessage;
    const { type, number, command } = header;
    if (!Number.isSafeInteger(number)) throw new Error('message has no valid number');
    if (type === 'replicated') return { type, number: number as number };
    if (type !== 'replicate' || typeof command !== 'object') throw new Error('unknown message type');
    const request = checkRequest({ ...command }, 2);
    if (!isKeyWrite(request)) throw new Error(`${request.op} is not a write`);
    return { type, number: number as number, command: request };
  },
};

/** A node of a cluster whose first node is always the leader. Every node serves reads locally, marked as stale. */
class NaiveNode implements Service, TransportListener<Message> {
  readonly stage: number;
  readonly #self: NodeAddress;
  readonly #nodes: readonly NodeAddress[];
  readonly #leader: NodeAddress;
  readonly #cluster: string;
  readonly #store = new Store(undefined, NO_HISTORY);
  readonly #server: LineServer;
  readonly #peers: Peers<Message>;
  readonly #forwarding: RequestForwarder;
  readonly #replication: NaiveReplication<KeyWrite>;
  #sweepTimer: Timer | undefined;

  constructor(
    options: NodeOptions,
    nodes: readonly NodeAddress[],
    self: NodeAddress,
    dial: Dial,
    stage: number,
  ) {
    this.stage = stage;
    this.#self = self;
    this.#nodes = nodes;
    this.#leader = nodes[0] ?? self;
    this.#cluster = deriveClusterId(nodes);
    this.#server = new LineServer(withoutRaft(this), options);
    this.#peers = new Peers<Message>({ id: self.id, cluster: this.#cluster, dial }, codec, this);
    this.#server.peers = this.#peers;
    const { clock, random } = options.platform;
    this.#forwarding = new RequestForwarder(
      this.#peers,
      this.#server.service,
      clock,
      Math.floor(random() * 2 ** 47),
    );
    const peerIds = nodes.filter(node => node.id !== self.id).map(node => node.id);
    this.#replication = new NaiveReplication<KeyWrite>({
      store: this.#store,
      apply: write => apply(this.#store, write),
      followers: this.#isLeader ? peerIds : [],
      send: (to, message) => this.#peers.send(to, message),
    });
  }

  get #isLeader(): boolean {
    return this.#leader.id === this.#self.id;
  }

  async start(options: NodeOptions): Promise<RunningNode> {
    const addresses = await listen(this.#server, options);
    for (const node of this.#nodes) if (node.id !== this.#self.id) this.#peers.addContact(node);
    this.#sweepTimer = this.#server.clock.every(1_000, () => this.#forwarding.sweep(this.#leader.id));
    return { ...addresses, inspector: this.#inspector, close: () => this.#close() };
  }

  /** For the lab's web page. `setPace` does nothing, since this stage has no timers to slow down. */
  get #inspector(): NodeInspector {
    const role = this.#isLeader ? 'leader' : 'follower';
    return {
      view: () => ({ role, term: 0, votedFor: null, leader: this.#leader.id, ...keysView(this.#store) }),
      onSend: listener => {
        this.#peers.onSend = listener;
      },
      setPace: () => {},
    };
  }

  async #close(): Promise<void> {
    this.#sweepTimer?.stop();
    await this.#server.close();
    this.#peers.close();
  }

  execute(request: Request, responder: Responder): void {
    if (isQuery(request)) responder.reply(readLocally(this.#store, request));
    else if (isKeyWrite(request)) this.#handleWrite(request, responder);
    else responder.reply(handleNodeRequest(request, this.#status(), this.#server));
  }

  onMessage(from: string, message: Message): void {
    switch (message.type) {
      case 'replicate':
      case 'replicated':
        this.#replication.step(from, message);
        return;
      case 'forward':
      case 'forwarded':
        this.#forwarding.step(from, message);
    }
  }

  /** There is no catch-up: a node never receives the writes that it missed. */
  onLinkUp(_to: string): void {}

  onLinkDown(to: string, wasUp: boolean): void {
    this.#replication.onFollowerDown(to);
    this.#forwarding.onLinkDown(to, wasUp);
  }

  onPeerAccepted(from: string): void {
    this.#forwarding.onPeerAccepted(from);
  }

  #handleWrite(request: KeyWrite, responder: Responder): void {
    if (this.#isLeader) {
      const { id, timeout, forward, ...command } = request;
      let timer: Timer | undefined;
      const number = this.#replication.propose(command, outcome => {
        timer?.stop();
        responder.reply(outcome);
      });
      if (number === undefined) return;
      const remainingMs = Math.min(MAJORITY_TIMEOUT_MS, responder.deadline - this.#server.now());
      timer = this.#server.clock.after(remainingMs, () => this.#replication.onTimeout(number));
    } else if (request.forward === false) {
      responder.reply(failed(notLeader(this.#leader)));
    } else {
      this.#forwarding.forward(request, responder, this.#leader);
    }
  }

  #status(): NodeStatus {
    return {
      rev: this.#store.rev,
      node: this.#self.id,
      address: this.#self.address,
      cluster: this.#cluster,
      stage: this.stage,
      role: this.#isLeader ? 'leader' : 'follower',
      leader: this.#leader,
      ...STATUS_WITHOUT_LOG,
      keys: this.#store.size,
      bytes: this.#store.bytes,
      members: this.#nodes.map(node => {
        const active = node.id === this.#self.id || this.#peers.isUp(node.id);
        return { ...node, role: 'voter', ...(this.#isLeader ? { active } : {}) };
      }),
    };
  }
}

/** Starts a node of stage 2 or 3. The first of `nodes` leads. Stage 3 adds only a transport, and runs the same node. */
export async function startNaiveNode(options: NodeOptions, stage: number): Promise<RunningNode> {
  const { id, nodes } = options;
  if (nodes === undefined)
    rejectRequest('BAD_REQUEST', `stage ${stage} needs --nodes: every node of the cluster, the leader first`);
  const self = nodes.find(node => node.id === id);
  if (self === undefined)
    rejectRequest('BAD_REQUEST', `${id} is not in --nodes ${nodes.map(node => node.id).join(', ')}`);
  return new NaiveNode(options, nodes, self, await createDialer(options), stage).start(options);
}
