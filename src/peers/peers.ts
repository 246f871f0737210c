import type { PeerConnection, PeerSession } from '../net/security.ts';
import { emitEvent, logger } from '../ports/events.ts';
import type { Codec, Frame, Transport, TransportListener } from '../ports/transport.ts';
import { MAX_FEATURE_LEVEL } from '../state/command-levels.ts';
import { isNodeId, type NodeAddress } from '../wire/address.ts';
import { type Failure, failure } from '../wire/errors.ts';
import { failed, type Outcome } from '../wire/reply.ts';
import { getOwn } from '../wire/text.ts';
import { FrameReader, type ReceivedFrame } from './frames.ts';
import {
  dialableCaller,
  directoryMismatch,
  etcdUrlOf,
  featureLevelMismatch,
  featureLevelOf,
  type Handshake,
  type MembershipView,
  memberHandshake,
  membershipMismatch,
  storeAnnouncedHold,
  targetMismatch,
} from './handshake.ts';

/** Milliseconds for which connections to a removed node stay open, so that pending requests can be answered. */
const LINGER_MS = 1_000;

const log = logger('peers');

/** A connection to another node, which is opened again whenever it breaks. */
export interface PeerLink {
  readonly isUp: boolean;
  /** At the last attempt to connect, the other node answered, but one of the two nodes did not accept the other. */
  readonly isRejected?: boolean;
  /** Sends a frame; false if it is already clear that the frame will not arrive. */
  send(frame: Frame): boolean;
  /**
   * Connects at once if there is no connection, since the other node has just connected to this one, and so can be
   * reached. Frames that are sent meanwhile wait, since they may be the answers to its first messages.
   */
  redial(): void;
  /** Closes the connection, and opens a new one. */
  reset(): void;
  close(): void;
}

export interface LinkEvents {
  onUp(): void;
  /** If `wasUp` is false, the connection was never open, and no message has left. */
  onDown(wasUp: boolean): void;
  /** The other node refused the handshake. */
  onRejected?(error: Readonly<Record<string, unknown>>): void;
  /** An answer came back on the same connection. */
  onReply(frame: Frame): void;
}

/** Opens a link to another node. The transports `lines` and `grpc` each have one such function. */
export type Dial = (peer: NodeAddress, handshake: Handshake, events: LinkEvents) => PeerLink;

export interface PeersOptions {
  readonly id: string;
  readonly cluster: string;
  readonly dial: Dial;
  /** From stage 4: the level of the cluster. Nodes whose program knows less are refused. */
  readonly level?: () => number;
  /** Before stage 8: the data-directory id that another node had when it began the cluster with this one. */
  readonly founderOf?: (id: string) => string | undefined;
  /** From stage 8: what this node knows about the members now. */
  readonly membershipView?: () => MembershipView;
  /** From stage 8: the data-directory id with which a node was added, as the latest configuration says. */
  readonly directoryIdOf?: (id: string) => string | undefined;
  /** From stage 8: another member says that this node was removed. */
  readonly onRemoved?: () => void;
}

/** A connection that another node has opened to this one. */
interface InboundConnection {
  readonly connection: PeerConnection;
  /** The log index of the configuration that made it a member, from its handshake; 0 if it is missing there. */
  readonly member: number;
  /** Its data-directory id, from its handshake. Undefined once it was added again with another one. */
  readonly instance: () => string | undefined;
}

/** A link, and the address that it dials. */
interface DialledLink {
  readonly address: string;
  readonly link: PeerLink;
}

/**
 * The connections to other nodes: accepts theirs, opens one to each, and routes their messages to the local node.
 *
 * Each pair of nodes has one connection for each direction, on the same port as clients. With every transport, a
 * connection begins with a handshake.
 */
export class Peers<Message> implements Transport<Message> {
  /** Called with every message that is sent, for tools that show what the node does. */
  onSend: ((to: string, message: Message) => void) | undefined;
  readonly #options: PeersOptions;
  readonly #codec: Codec<Message>;
  readonly #listener: TransportListener<Message>;
  readonly #links = new Map<string, DialledLink>();
  readonly #inbound = new Map<string, InboundConnection>();
  /** The nodes to dial, and where each listens. */
  #contacts: Readonly<Record<string, string>> = {};
  /** Why other nodes refuse this one. Temporary reasons are left out. */
  readonly #rejections = new Map<string, string>();
  /** Nodes that were refused because they use another transport. This is printed once for each. */
  readonly #wrongTransports = new Set<string>();
  /** The level that the program of each node knows, from its last handshake. */
  readonly #featureLevels = new Map<string, number>();
  /** Where each node answers the clients of etcd, from its last handshake. */
  readonly #etcdUrls = new Map<string, string>();
  /** When each node was removed from the contacts. */
  readonly #removedAt = new Map<string, number>();

  constructor(options: PeersOptions, codec: Codec<Message>, listener: TransportListener<Message>) {
    this.#options = options;
    this.#codec = codec;
    this.#listener = listener;
  }

  /** Dials one more node from now on. */
  addContact({ id, address }: NodeAddress): void {
    this.#contacts = { ...this.#contacts, [id]: address };
    if (!this.#links.has(id)) this.#dial({ id, address });
  }

  /**
   * Keeps connections to these nodes from now on. Connections to other nodes are closed after a moment, so that
   * requests under way with a node that has just left can still be answered. A node that may know a later
   * configuration may stay connected. Called regularly, with the time.
   */
  setContacts(contacts: Readonly<Record<string, string>>, now: number): void {
    this.#contacts = contacts;
    for (const id of new Set([...this.#links.keys(), ...this.#inbound.keys()])) {
      const isContact = Object.hasOwn(contacts, id);
      if (isContact) this.#removedAt.delete(id);
      else if (!this.#removedAt.has(id)) this.#removedAt.set(id, now);
      if (isContact || now - (this.#removedAt.get(id) ?? now) > LINGER_MS) this.#closeStaleConnections(id);
    }
    for (const [id, address] of Object.entries(contacts))
      if (!this.#links.has(id)) this.#dial({ id, address });
  }

  /** The level that the program of another node knows; undefined while that node is not connected to this one. */
  featureLevelOf(id: string): number | undefined {
    return this.#inbound.has(id) ? this.#featureLevels.get(id) : undefined;
  }

  /** Where another node answers the clients of etcd, as `http://10.0.0.1:2379`, even if it is down now. */
  etcdUrlOf(id: string): string | undefined {
    return this.#etcdUrls.get(id);
  }

  /** Whether the log may hold entries that the program of another node does not know. */
  #isOutdated(id: string): boolean {
    const peerLevel = this.#featureLevels.get(id);
    return peerLevel !== undefined && peerLevel < (this.#options.level?.() ?? 1);
  }

  /** Closes the connections with a node that is no longer a contact, or has moved to another address. */
  #closeStaleConnections(id: string): void {
    const address = getOwn(this.#contacts, id);
    const inbound = this.#inbound.get(id);
    const mayStay = address === undefined && inbound !== undefined && this.#mayBeMember(id, inbound.member);
    const dialled = this.#links.get(id);
    if (dialled !== undefined && !mayStay && dialled.address !== address) {
      this.#links.delete(id);
      this.#rejections.delete(id);
      dialled.link.close();
      this.#listener.onLinkDown(id, true);
    }
    if ((address === undefined && !mayStay) || this.#isOutdated(id)) inbound?.connection.destroy();
  }

  #mayBeMember(from: string, member: number): boolean {
    return membershipMismatch({ from, member }, this.#localNode) === undefined;
  }

  get #localNode() {
    const { id, cluster, membershipView } = this.#options;
    return { id, cluster, membershipView: membershipView?.() };
  }

  #dial(peer: NodeAddress): void {
    const { id: from, cluster, dial, founderOf, membershipView, onRemoved } = this.#options;
    const founder = founderOf?.(peer.id);
    const commonFields = {
      op: 'peer',
      protocol: 1,
      cluster,
      from,
      to: peer.id,
      level: MAX_FEATURE_LEVEL,
    } as const;
    const base: Handshake = founder === undefined ? commonFields : { ...commonFields, founder };
    const handshake =
      membershipView === undefined
        ? base
        : memberHandshake(base, membershipView, () => this.#inbound.get(peer.id)?.instance());
    let session: PeerSession | undefined;
    let directoryId = this.#directoryIdOf(peer.id);
    const link = dial(peer, handshake, {
      onUp: () => {
        this.#rejections.delete(peer.id);
        directoryId = this.#directoryIdOf(peer.id);
        this.#listener.onLinkUp(peer.id);
      },
      onDown: wasUp => this.#listener.onLinkDown(peer.id, wasUp),
      onRejected: error => {
        if (error.removed === true) onRemoved?.();
        else if (error.retry !== true && typeof error.message === 'string')
          this.#rejections.set(peer.id, error.message);
      },
      onReply: frame => session?.receive(frame),
    });
    const resettable = { destroy: () => link.reset() };
    session = this.#createSession(
      peer.id,
      resettable,
      () => {},
      () => this.#isReplaced(peer.id, directoryId),
    );
    this.#links.set(peer.id, { address: peer.address, link });
  }

  send(to: string, message: Message): boolean {
    if (this.#isOutdated(to)) return false;
    this.onSend?.(to, message);
    const frame = this.#codec.encode(message);
    if (this.#inbound.get(to)?.connection.sendReply?.(frame) === true) return true;
    return this.#links.get(to)?.link.send(frame) === true;
  }

  isUp(to: string): boolean {
    return this.#links.get(to)?.link.isUp === true;
  }

  /** Whether another node answers, without a connection to it: one of the two nodes does not accept the other. */
  isRejected(to: string): boolean {
    return !this.isUp(to) && this.#links.get(to)?.link.isRejected === true;
  }

  /** Why other nodes refuse this one, as text for an operator; undefined if none does. */
  get notice(): string | undefined {
    return this.#rejections.size === 0 ? undefined : [...new Set(this.#rejections.values())].join('; ');
  }

  close(): void {
    for (const { link } of this.#links.values()) link.close();
    for (const { connection } of this.#inbound.values()) connection.destroy();
  }

  /** Answers the handshake of another node, with a session if it is accepted. A new connection replaces the old one. */
  accept(
    handshake: Readonly<Record<string, unknown>>,
    connection: PeerConnection,
  ): { outcome: Outcome; session?: PeerSession } {
    const { id, cluster } = this.#options;
    const { protocol, from, member, instance } = handshake;
    const mismatch = this.#checkHandshake(handshake) ?? this.#transportMismatch(handshake, connection);
    if (mismatch !== undefined || typeof from !== 'string') {
      const rejection = mismatch ?? failure('CLUSTER_MISMATCH', 'it does not say who it is');
      log('refused a node: %s', rejection.message);
      return { outcome: failed(rejection) };
    }
    storeAnnouncedHold(handshake, this.#localNode);
    const etcd = etcdUrlOf(handshake);
    if (etcd === undefined) this.#etcdUrls.delete(from);
    else this.#etcdUrls.set(from, etcd);
    this.#inbound.get(from)?.connection.destroy();
    const directoryId = this.#directoryIdOf(from);
    const isReplaced = () => this.#isReplaced(from, directoryId, instance);
    this.#inbound.set(from, {
      connection,
      member: typeof member === 'number' ? member : 0,
      // When a machine is lost, its connection stays open for a while, and its successor must not be greeted as the old node.
      instance: () => (typeof instance === 'string' && !isReplaced() ? instance : undefined),
    });
    if (!this.#links.has(from)) this.#dial({ id: from, address: String(handshake.address) });
    this.#links.get(from)?.link.redial();
    const onClosed = () => {
      if (this.#inbound.get(from)?.connection !== connection) return;
      this.#inbound.delete(from);
      this.#closeStaleConnections(from);
    };
    const outcome: Outcome = { ok: true, rev: 0, node: id, cluster, protocol };
    // Answers that the other node sent while its connection was broken are lost. The listener must ask again.
    this.#listener.onLinkUp(from);
    return { outcome, session: this.#createSession(from, connection, onClosed, isReplaced) };
  }

  #checkHandshake(handshake: Readonly<Record<string, unknown>>): Failure | undefined {
    const { from, address } = handshake;
    const localNode = this.#localNode;
    const rejection = targetMismatch(handshake, localNode);
    if (rejection !== undefined) return rejection;
    const isContact = typeof from === 'string' && Object.hasOwn(this.#contacts, from);
    const membershipFailure = isContact
      ? undefined
      : (membershipMismatch(handshake, localNode) ?? checkDialable(from, address));
    if (membershipFailure !== undefined) return membershipFailure;
    if (typeof from === 'string') this.#featureLevels.set(from, featureLevelOf(handshake));
    return (
      featureLevelMismatch(handshake, this.#options.level?.() ?? 1) ?? directoryMismatch(handshake, localNode)
    );
  }

  /** Refuses a node that uses another transport. Both nodes report it. */
  #transportMismatch(
    { from }: Readonly<Record<string, unknown>>,
    connection: PeerConnection,
  ): Failure | undefined {
    if (typeof from !== 'string') return undefined;
    const wasReported = this.#wrongTransports.delete(from);
    if (connection.hasWrongTransport !== true) return undefined;
    this.#wrongTransports.add(from);
    const errorMessage = `${from} speaks lines to other nodes, and ${this.#options.id} gRPC: start both with the same --transport`;
    if (!wasReported)
      emitEvent({ event: 'attention', level: 'warn', message: errorMessage, node: this.#options.id });
    return failure('CLUSTER_MISMATCH', errorMessage);
  }

  #directoryIdOf(id: string): string | undefined {
    return this.#options.directoryIdOf?.(id);
  }

  /**
   * Whether a node was added again with another data directory since this connection began. Messages of the earlier
   * node about its log must not count for the new one. `own`: the data-directory id in the handshake of this
   * connection.
   */
  #isReplaced(id: string, previousId: string | undefined, handshakeId?: unknown): boolean {
    const directoryId = this.#directoryIdOf(id);
    return directoryId !== undefined && directoryId !== previousId && directoryId !== handshakeId;
  }

  #createSession(
    from: string,
    connection: PeerConnection,
    onClosed: () => void,
    isReplaced: () => boolean,
  ): PeerSession {
    const reader = new FrameReader();
    const onInvalid = (error: unknown): void => {
      log('%s sent an invalid message (%s): its connection is closed', from, error);
      connection.destroy();
    };
    const receive = (frame: ReceivedFrame): void => {
      let message: Message;
      try {
        // Checked for each message, not for each line, since an append has thousands of lines.
        if (isReplaced()) {
          log(
            '%s was added again with another data directory: the connection of the earlier is closed',
            from,
          );
          connection.destroy();
          return;
        }
        message = this.#codec.decode(frame.header, frame.lines, frame.received);
      } catch (error) {
        onInvalid(error);
        return;
      }
      this.#listener.onMessage(from, message);
    };
    const receiveLine = (text: string, bytes?: Buffer): void => {
      let frame: ReceivedFrame | undefined;
      try {
        frame = reader.add(text, bytes);
      } catch (error) {
        onInvalid(error);
        return;
      }
      if (frame !== undefined) receive(frame);
    };
    return { receiveLine, receive, onClosed };
  }
}

/** Why this node cannot connect to an unknown caller; undefined if it can. */
function checkDialable(from: unknown, address: unknown): Failure | undefined {
  if (typeof from !== 'string' || !isNodeId(from))
    return failure('CLUSTER_MISMATCH', 'it does not say who it is');
  if (dialableCaller({ from, address }) !== undefined) return undefined;
  return failure('CLUSTER_MISMATCH', 'it does not say where it listens');
}
