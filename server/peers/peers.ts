import { randomBytes } from 'node:crypto';
import { getOwn } from '../../src/collections/get-own.ts';
import type { Clock } from '../../src/ports/clock.ts';
import { isNodeId, type NodeAddress } from '../../src/wire/address.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';
import { type Notice, notice } from '../../src/wire/notice.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';
import { type Account, Ledger } from '../memory/ledger.ts';
import type { HandshakeResult, PeerConnection, PeerSession, RawFields } from '../net/security.ts';
import type { VerifiedPassword } from '../net/verified-passwords.ts';
import { emitEvent, logger } from '../ports/events.ts';
import { UNLIMITED_HEAP } from '../ports/memory.ts';
import type { Codec, Frame, Transport, TransportListener } from '../ports/transport.ts';
import { MAX_FEATURE_LEVEL } from '../state/command-levels.ts';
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
  priorityOf,
  storeAnnouncedHold,
  targetMismatch,
  versionMismatch,
} from './handshake.ts';
import type { PasswordLink, PasswordSharing } from './password-sharing.ts';
import { StallDetector } from './stall-detector.ts';

/** How long connections to a removed node stay open, so that pending requests can complete. */
const LINGER_MS = 1_000;

const log = logger('peers');

/** Why the last attempt to connect to a peer has failed. */
export interface LinkFailure {
  /** `rejected`: one side rejects the other, as when the address leads to another node. */
  readonly cause: 'unresolved' | 'unreachable' | 'rejected';
  readonly reason: string;
  /** When the first of the consecutive attempts failed, on the monotonic clock. */
  readonly since: number;
}

export interface DialFailure extends NodeAddress, LinkFailure {
  /** The peer is connected to this node, so it was running a moment ago. */
  readonly isConnectedInbound: boolean;
}

/** An outbound connection to a peer, which reconnects whenever it breaks. */
export interface PeerLink extends PasswordLink {
  /** Undefined while the link is up, and until an attempt has failed. */
  readonly failure?: LinkFailure | undefined;
  /** Sends a frame. Returns false if it is known to have been dropped. */
  send(frame: Frame): boolean;
  /**
   * Skips the backoff if the link is down, or leads to another incarnation of the peer. Called when the peer has just
   * connected to this node, and so is reachable. Frames are queued meanwhile, since they may be the replies to its first
   * messages.
   */
  redial(incarnation?: unknown): void;
  /** Closes the connection, and opens a new one. */
  reset(): void;
  close(): void;
}

export interface LinkEvents {
  onUp(): void;
  /** If `wasUp` is false, the connection was never open, and nothing was sent. */
  onDown(wasUp: boolean): void;
  /** An attempt to connect found that nothing listens at the peer's address. */
  onRefused?(): void;
  /** The peer rejected the handshake. */
  onRejected?(error: Readonly<Record<string, unknown>>): void;
  /** The peer sent a reply on this connection instead of its own outbound one. Only gRPC allows that. */
  onReply(frame: Frame): void;
}

/** Opens a link to another node. Each transport (`lines`, `grpc`) provides an implementation. */
export type Dial = (
  peer: NodeAddress,
  handshake: Handshake,
  events: LinkEvents,
  account: Account,
) => PeerLink;

export interface PeersOptions {
  readonly id: string;
  readonly cluster: string;
  readonly dial: Dial;
  /** The ledger's account for messages that wait to be sent, or have arrived in part. */
  readonly account?: Account;
  /** From stage 4: times the stalls of main connections. */
  readonly clock?: Clock;
  /** From stage 4: the minimum election timeout. */
  readonly electionTimeoutMs?: number;
  /** From stage 4: the cluster's feature level. Peers that do not support it are rejected. */
  readonly level?: () => number;
  /** This node's `--leader-priority`. */
  readonly priority?: number;
  /** From stage 4, which has users. */
  readonly passwords?: PasswordSharing;
  /** Before stage 8: the data-directory id that a peer had when it bootstrapped the cluster with this node. */
  readonly founderOf?: (id: string) => string | undefined;
  /** From stage 8: returns this node's current view of the membership. */
  readonly membershipView?: () => MembershipView;
  /** From stage 8: a node's data-directory id according to the latest configuration. */
  readonly directoryIdOf?: (id: string) => string | undefined;
  /** From stage 8: called when another member reports that this node was removed. */
  readonly onRemoved?: () => void;
}

/**
 * How long a link must be down before replies bypass it (see `#replyOnInbound`). The delay lets the followers replace a
 * leader to which they can no longer connect, even after a split vote or two.
 */
const ELECTION_TIMEOUTS_BEFORE_BYPASS = 8;

interface OutboundLink {
  readonly address: string;
  readonly link: PeerLink;
  /**
   * The time from which replies bypass this link, and use the peer's connection to this node if the transport allows
   * that. Undefined while the link is up.
   */
  bypassedFrom: number | undefined;
  /** The address of this node when the link last came up. */
  announcedAddress?: string | undefined;
}

interface InboundConnection {
  readonly connection: PeerConnection;
  /** The connection for the peer's control traffic. It ends with the main one. */
  control?: PeerConnection;
  /** How many frames have arrived on the main connection. */
  frameCount: number;
  /** The log index of the configuration that made the peer a member, from its handshake; 0 if absent. */
  readonly member: number;
  /** From stage 8: the peer's address in that configuration. */
  readonly address: string | undefined;
  /** The data-directory id from the peer's handshake. Undefined once the peer is re-added with a different id. */
  readonly instance: () => string | undefined;
}

interface SessionHooks {
  /** Whether the peer has been re-added with a new data directory since the connection opened. */
  readonly isReplaced: () => boolean;
  /** Called with each frame. Returns false to drop it. */
  readonly accepts?: (frame: ReceivedFrame) => boolean;
  readonly onClosed?: () => void;
}

/**
 * Manages peer connections: accepts inbound ones, dials each peer, and routes received messages to the local node.
 *
 * Each pair of nodes has a connection for each direction, on the same port as clients, and from stage 4 a second one
 * for control traffic. With every transport, a connection begins with a handshake.
 */
export class Peers<Message> implements Transport<Message> {
  /** Called with every outgoing message (see `NodeInspector`). */
  onSend: ((to: string, message: Message) => void) | undefined;
  readonly #options: PeersOptions;
  readonly #account: Account;
  readonly #codec: Codec<Message>;
  readonly #listener: TransportListener<Message>;
  readonly #incarnation = randomBytes(8).toString('hex');
  readonly #links = new Map<string, OutboundLink>();
  readonly #inbound = new Map<string, InboundConnection>();
  /**
   * One detector for each peer. It is kept when the peer reconnects, since the stall may continue on the new
   * connection.
   */
  readonly #stallDetectors = new Map<string, StallDetector>();
  /** The nodes to dial, and where each listens. */
  #contacts: Readonly<Record<string, string>> = {};
  /** Why peers reject this node, excluding temporary reasons. */
  readonly #rejections = new Map<string, string>();
  /** Peers that were rejected for their version or transport, so that each is logged once. */
  readonly #incompatiblePeers = new Set<string>();
  /** The highest feature level that each peer supports, from its last handshake. */
  readonly #featureLevels = new Map<string, number>();
  /** The etcd client URL of each peer, from its last handshake. */
  readonly #etcdUrls = new Map<string, string>();
  /** The leader priority of each peer, from its last handshake. */
  readonly #priorities = new Map<string, number>();
  /** When each node was removed from the contacts. */
  readonly #removedAt = new Map<string, number>();

  constructor(options: PeersOptions, codec: Codec<Message>, listener: TransportListener<Message>) {
    this.#options = options;
    this.#account = options.account ?? new Ledger(UNLIMITED_HEAP).accounts.peers;
    this.#codec = codec;
    this.#listener = listener;
  }

  /** Adds a node to stay connected to, and dials it if necessary. */
  addContact({ id, address }: NodeAddress): void {
    this.#contacts = { ...this.#contacts, [id]: address };
    if (!this.#links.has(id)) this.#dial({ id, address });
  }

  /**
   * Sets the nodes to stay connected to; called periodically. Connections to other nodes are closed after `LINGER_MS`,
   * so that requests to a node that has just left can complete. An unlisted node stays connected if it may be a member
   * in a configuration that this node does not have yet.
   */
  setContacts(contacts: Readonly<Record<string, string>>, now: number): void {
    this.#contacts = contacts;
    for (const id of new Set([...this.#links.keys(), ...this.#inbound.keys()])) {
      const isContact = Object.hasOwn(contacts, id);
      if (isContact) this.#removedAt.delete(id);
      else if (!this.#removedAt.has(id)) this.#removedAt.set(id, now);
      if (isContact || now - (this.#removedAt.get(id) ?? now) > LINGER_MS) this.#closeStaleConnections(id);
    }
    for (const id of Object.keys(contacts)) this.#dialIfMissing(id);
    this.#announceMove();
  }

  /**
   * The address at which to dial a node; undefined if it is not to be dialled.
   *
   * If the peer has a newer configuration than this node, the address in its handshake wins. The peer may have moved in
   * a log entry that this node lacks. If that peer is the leader, this node cannot catch up until it can reply to it.
   */
  #addressOf(id: string): string | undefined {
    const listed = getOwn(this.#contacts, id);
    const inbound = this.#inbound.get(id);
    if (inbound?.address === undefined || inbound.address === listed) return listed;
    if (listed === undefined) return this.#mayBeMember(id, inbound.member) ? inbound.address : undefined;
    const view = this.#options.membershipView?.();
    return view !== undefined && inbound.member > view.latestConfigIndex ? inbound.address : listed;
  }

  #dialIfMissing(id: string): void {
    const address = this.#links.has(id) ? undefined : this.#addressOf(id);
    if (address !== undefined) this.#dial({ id, address });
  }

  /** If the address of this node has changed, repeats the handshake with each peer that cannot connect to it. */
  #announceMove(): void {
    for (const [id, { link, announcedAddress }] of this.#links) {
      if (!this.isOneWay(id)) continue;
      if (announcedAddress !== this.#options.membershipView?.().address) link.reset();
    }
  }

  /** The highest feature level that a peer supports; undefined while it is not connected to this node. */
  featureLevelOf(id: string): number | undefined {
    return this.#inbound.has(id) ? this.#featureLevels.get(id) : undefined;
  }

  /** A peer's last known etcd client URL, even if it is down. */
  etcdUrlOf(id: string): string | undefined {
    return this.#etcdUrls.get(id);
  }

  /** A peer's last known leader priority, even if it is down. */
  priorityOf(id: string): number {
    return this.#priorities.get(id) ?? 0;
  }

  /** Whether the log may contain entries that the peer's version cannot apply. */
  #isOutdated(id: string): boolean {
    const peerLevel = this.#featureLevels.get(id);
    return peerLevel !== undefined && peerLevel < (this.#options.level?.() ?? 1);
  }

  /** Closes the connections with a node that is no longer a contact, has moved, or runs an outdated version. */
  #closeStaleConnections(id: string): void {
    const address = this.#addressOf(id);
    const outbound = this.#links.get(id);
    if (outbound !== undefined && outbound.address !== address) {
      this.#links.delete(id);
      this.#rejections.delete(id);
      this.#stallDetectors.delete(id);
      outbound.link.close();
      this.#listener.onLinkDown(id, true);
    }
    if (address === undefined || this.#isOutdated(id)) disconnect(this.#inbound.get(id));
  }

  #mayBeMember(from: string, member: number): boolean {
    return membershipMismatch({ from, member }, this.#localNode) === undefined;
  }

  get #localNode() {
    const { id, cluster, membershipView } = this.#options;
    return { id, cluster, membershipView: membershipView?.() };
  }

  #dial(peer: NodeAddress): void {
    const { id: from, cluster, dial, founderOf, membershipView, onRemoved, priority = 0 } = this.#options;
    const founder = founderOf?.(peer.id);
    const fields = { op: 'peer', protocol: 1, cluster, from, to: peer.id, level: MAX_FEATURE_LEVEL } as const;
    const base: Handshake = {
      ...fields,
      incarnation: this.#incarnation,
      ...(founder !== undefined && { founder }),
      ...(priority > 0 && { priority }),
    };
    const handshake =
      membershipView === undefined
        ? base
        : memberHandshake(base, membershipView, () => this.#inbound.get(peer.id)?.instance());
    let session: PeerSession | undefined;
    let directoryId = this.#directoryIdOf(peer.id);
    const events: LinkEvents = {
      onUp: () => {
        outbound.bypassedFrom = undefined;
        outbound.announcedAddress = handshake.address;
        this.#rejections.delete(peer.id);
        directoryId = this.#directoryIdOf(peer.id);
        this.#options.passwords?.send(link, peer.address);
        this.#listener.onLinkUp(peer.id);
      },
      onDown: wasUp => {
        const { electionTimeoutMs = 0 } = this.#options;
        if (wasUp) outbound.bypassedFrom = this.#now() + ELECTION_TIMEOUTS_BEFORE_BYPASS * electionTimeoutMs;
        this.#listener.onLinkDown(peer.id, wasUp);
      },
      onRefused: () => {
        // While the peer's own connection is open, the refusal comes from something in front of it, such as a proxy.
        if (!this.#inbound.has(peer.id)) this.#listener.onPeerSuspected?.(peer.id);
      },
      onRejected: error => {
        if (error.removed === true) onRemoved?.();
        else if (error.retry !== true && typeof error.message === 'string')
          this.#rejections.set(peer.id, error.message);
      },
      onReply: frame => session?.receive(frame),
    };
    const link = dial(peer, handshake, events, this.#account);
    const resettable = { destroy: () => link.reset() };
    session = this.#createSession(peer.id, resettable, {
      isReplaced: () => this.#isReplaced(peer.id, directoryId),
    });
    const outbound: OutboundLink = { address: peer.address, link, bypassedFrom: Number.NEGATIVE_INFINITY };
    this.#links.set(peer.id, outbound);
  }

  send(to: string, message: Message): boolean {
    if (this.#isOutdated(to)) return false;
    this.onSend?.(to, message);
    const frame = this.#codec.encode(message);
    const outbound = this.#links.get(to);
    if (this.#isBypassed(outbound) && this.#replyOnInbound(to, frame)) return true;
    if (outbound?.link.send(frame) === true) return true;
    // The reply to a forwarded request was dropped, and nothing resends it. Close the connection on which the request
    // arrived, so that the peer fails the request and does not wait for its deadline.
    if (frame.header.type === 'forwarded') disconnect(this.#inbound.get(to));
    return false;
  }

  sharePassword(entry: VerifiedPassword): void {
    for (const { link, address } of this.#links.values())
      this.#options.passwords?.send(link, address, [entry]);
  }

  #isBypassed(outbound: OutboundLink | undefined): boolean {
    if (outbound === undefined) return true;
    return outbound.bypassedFrom !== undefined && outbound.bypassedFrom <= this.#now();
  }

  #now(): number {
    return this.#options.clock?.now() ?? 0;
  }

  /**
   * Sends a reply on the peer's connection to this node, which only gRPC allows. This is for a node that cannot connect
   * to the peer, for example because of a firewall or a new address. It must not be used otherwise, since it would hide
   * a link that has stalled or has just broken.
   */
  #replyOnInbound(to: string, frame: Frame): boolean {
    const inbound = this.#inbound.get(to);
    const connection = (frame.isControl && inbound?.control) || inbound?.connection;
    return connection?.sendReply?.(frame) === true;
  }

  isUp(to: string): boolean {
    return this.#links.get(to)?.link.isUp === true;
  }

  /** Whether this node is connected to a peer, but the peer not to this node. */
  isOneWay(peer: string): boolean {
    return this.isUp(peer) && !this.#inbound.has(peer);
  }

  /** Whether the peer is reachable, but one side rejects the other. */
  isRejected(to: string): boolean {
    return this.#links.get(to)?.link.failure?.cause === 'rejected';
  }

  /** The peers to which this node cannot connect. */
  get dialFailures(): readonly DialFailure[] {
    return [...this.#links].flatMap(([id, { address, link }]) =>
      link.failure ? [{ id, address, ...link.failure, isConnectedInbound: this.#inbound.has(id) }] : [],
    );
  }

  /** Why peers reject this node, and whose messages do not arrive, for `status`. */
  get notices(): readonly Notice[] {
    const { id, clock } = this.#options;
    const stalled = [...this.#stallDetectors].filter(
      ([, detector]) => clock && detector.isStalled(clock.now()),
    );
    return [
      ...[...new Set(this.#rejections.values())].map(message => notice('peer-rejected', message)),
      ...stalled.map(([peer]) => notice('link-stalled', describeStall(peer, id))),
    ];
  }

  close(): void {
    for (const { link } of this.#links.values()) link.close();
    for (const inbound of this.#inbound.values()) disconnect(inbound);
  }

  /** Handles a peer's handshake, and returns a session if it is accepted. A new connection replaces the old one. */
  accept(handshake: RawFields, connection: PeerConnection): HandshakeResult {
    const { id, cluster } = this.#options;
    const { protocol, from, member, instance } = handshake;
    const mismatch = this.#checkHandshake(handshake) ?? this.#checkCompatibility(handshake, connection);
    if (mismatch !== undefined || typeof from !== 'string') {
      const rejection = mismatch ?? failure('CLUSTER_MISMATCH', 'handshake has no node id');
      log('rejected a peer: %s', rejection.message);
      return { outcome: failed(rejection) };
    }
    const directoryId = this.#directoryIdOf(from);
    const isReplaced = () => this.#isReplaced(from, directoryId, instance);
    const outcome: Outcome = { ok: true, rev: 0, node: id, cluster, protocol };
    if (handshake.control === true) {
      const inbound = this.#inbound.get(from);
      if (inbound === undefined) return { outcome: failed(noMainConnection(from)) };
      inbound.control?.destroy();
      inbound.control = connection;
      const accepts = (frame: ReceivedFrame) => !this.#isAheadOfStall(from, inbound, frame);
      return { outcome, session: this.#createSession(from, connection, { isReplaced, accepts }) };
    }
    storeAnnouncedHold(handshake, this.#localNode);
    this.#priorities.set(from, priorityOf(handshake));
    const etcd = etcdUrlOf(handshake);
    if (etcd === undefined) this.#etcdUrls.delete(from);
    else this.#etcdUrls.set(from, etcd);
    disconnect(this.#inbound.get(from));
    const main: InboundConnection = {
      connection,
      frameCount: 0,
      member: typeof member === 'number' ? member : 0,
      address: dialableCaller(handshake)?.address,
      // The connection of a failed machine stays open for a while. If a new node has replaced it, this node must not
      // tell the new node that it expects the old data-directory id.
      instance: () => (typeof instance === 'string' && !isReplaced() ? instance : undefined),
    };
    this.#inbound.set(from, main);
    this.#stallDetectors.get(from)?.onReconnected();
    this.#closeStaleConnections(from);
    this.#dialIfMissing(from);
    this.#links.get(from)?.link.redial(handshake.incarnation);
    const onClosed = () => {
      const inbound = this.#inbound.get(from);
      if (inbound?.connection !== connection) return;
      inbound.control?.destroy();
      this.#inbound.delete(from);
      this.#closeStaleConnections(from);
    };
    // Replies that the peer sent while its connection was down are lost, so the listener must resend.
    this.#listener.onPeerAccepted?.(from);
    this.#listener.onLinkUp(from);
    const { level } = this.#options;
    const welcome = {
      ...outcome,
      incarnation: this.#incarnation,
      ...(level && { control: true }),
    };
    const accepts = () => {
      main.frameCount += 1;
      return true;
    };
    return {
      outcome: welcome,
      session: this.#createSession(from, connection, { isReplaced, accepts, onClosed }),
    };
  }

  /**
   * Whether a control message has arrived while earlier frames are stuck on the peer's main connection. Such a message
   * is dropped, since it would make a peer that cannot replicate look healthy.
   */
  #isAheadOfStall(from: string, main: InboundConnection, { header: { type, sent } }: ReceivedFrame): boolean {
    const { clock } = this.#options;
    if (clock === undefined) return false;
    // An `appended` message has no count of `sent` frames, because it is too frequent. It must still be dropped during
    // a known stall, or it would satisfy the leader's CheckQuorum.
    if (type === 'appended') return this.#stallDetectors.get(from)?.isStalled(clock.now()) === true;
    const { bytesReceived } = main.connection;
    if (typeof sent !== 'number' || bytesReceived === undefined) return false;
    const detector = this.#stallDetectors.get(from) ?? new StallDetector();
    this.#stallDetectors.set(from, detector);
    return detector.check({ isBehind: main.frameCount < sent, bytesReceived }, clock.now());
  }

  #checkHandshake(handshake: RawFields): Failure | undefined {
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

  /** Rejects a peer that is too old, or uses lines while this node uses gRPC, and logs that once. The peer logs it too. */
  #checkCompatibility(handshake: RawFields, connection: PeerConnection): Failure | undefined {
    const { from } = handshake;
    if (typeof from !== 'string') return undefined;
    const { id } = this.#options;
    const wasReported = this.#incompatiblePeers.delete(from);
    const mismatch =
      versionMismatch(from, handshake) ??
      (connection.hasWrongTransport ? wrongTransport(from, id) : undefined);
    if (mismatch === undefined) return undefined;
    this.#incompatiblePeers.add(from);
    if (!wasReported) emitEvent({ event: 'attention', level: 'warn', message: mismatch.message, node: id });
    return mismatch;
  }

  #directoryIdOf(id: string): string | undefined {
    return this.#options.directoryIdOf?.(id);
  }

  /**
   * Whether a peer was re-added with a new data directory since this connection opened. The old node's messages about
   * its log must not count for the new one. `handshakeId` is the data-directory id from this connection's handshake.
   */
  #isReplaced(id: string, previousId: string | undefined, handshakeId?: unknown): boolean {
    const directoryId = this.#directoryIdOf(id);
    return directoryId !== undefined && directoryId !== previousId && directoryId !== handshakeId;
  }

  #createSession(
    from: string,
    connection: PeerConnection,
    { isReplaced, accepts = () => true, onClosed = () => {} }: SessionHooks,
  ): PeerSession {
    const reader = new FrameReader(this.#account);
    const onInvalid = (error: unknown): void => {
      log('%s sent an invalid message (%s); closing its connection', from, error);
      connection.destroy();
    };
    const receive = (frame: ReceivedFrame): void => {
      if (!accepts(frame)) return;
      let message: Message;
      try {
        // Checked for each message, not for each line, since an append has thousands of lines.
        if (isReplaced()) {
          log('%s was re-added with a new data directory; closing its old connection', from);
          connection.destroy();
          return;
        }
        if (frame.header.type === 'passwords') {
          this.#options.passwords?.receive(frame.header, connection.socket);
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
    const close = (): void => {
      reader.clear();
      onClosed();
    };
    return { receiveLine, receive, onClosed: close };
  }
}

function disconnect(inbound: InboundConnection | undefined): void {
  inbound?.connection.destroy();
  inbound?.control?.destroy();
}

function describeStall(peer: string, id: string): string {
  return `small messages from ${peer} reach ${id}, but its log entries or forwarded writes do not, so ${id} counts it as unreachable: check whether the network from ${peer} drops large packets (MTU)`;
}

function wrongTransport(from: string, id: string): Failure {
  const message = `${from} uses the line transport, but ${id} uses gRPC: start both with the same --transport`;
  return failure('CLUSTER_MISMATCH', message);
}

function noMainConnection(from: string): Failure {
  const message = `${from} has opened a control connection without a main one`;
  return failure('CLUSTER_MISMATCH', message, { retry: true });
}

/** Why this node cannot connect to an unknown caller; undefined if it can. */
function checkDialable(from: unknown, address: unknown): Failure | undefined {
  if (typeof from !== 'string' || !isNodeId(from))
    return failure('CLUSTER_MISMATCH', 'handshake has no node id');
  if (dialableCaller({ from, address }) !== undefined) return undefined;
  return failure('CLUSTER_MISMATCH', 'handshake has no valid address');
}
